# Usage: run.sh CODE RUNS
# Exits with CODE in the first RUNS runs, which it counts in the container's own files.
echo run >>/runs
run=$(wc -l </runs)
if [ "$run" -le "$2" ]; then
  echo "run $run exits with $1"
  exit "$1"
fi
echo "run $run stays up"
trap 'exit 0' TERM
while :; do sleep 1; done
