set -e
for directory in / /tmp /dev/shm /scratch /settings /named /anonymous; do
  [ ! -d $directory ] || echo "in $directory" >$directory/written
done
chown app:staff /written
chmod 640 /written
touch -t 202001020304 /written
echo changed >/etc/app/conf.d/default.conf
rm -f /srv/app/state/seed
hostname >/first-hostname
