# Counts how often a command has passed through this entrypoint.
export ENTERED=$((ENTERED + 1))
exec "$@"
