# shellcheck shell=sh
# Makes numbered writes, and a last one when it is stopped.
trap 'echo stopped >>/data/log; exit' TERM
while :; do
  touch /data/log
  count=$(wc -l </data/log)
  echo "$count" >>/data/log
  sleep 0.2
done
