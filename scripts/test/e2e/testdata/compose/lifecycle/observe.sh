grep -q application /steps/log
cat /steps/log /app/main.py
echo "$EDITION"
