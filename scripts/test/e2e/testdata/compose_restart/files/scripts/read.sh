echo "starts: $(wc -l </starts)"
for directory in / /tmp /dev/shm /scratch /settings /named /anonymous; do
  [ ! -d $directory ] || cat $directory/written 2>/dev/null || echo "nothing in $directory"
done
stat -c '%U:%G %a %Y' /written
cat /etc/app/conf.d/default.conf
[ -e /srv/app/state/seed ] || echo "the deleted file of the image stays deleted"
[ "$(hostname)" != "$(cat /first-hostname)" ] || echo "the host name stays"
