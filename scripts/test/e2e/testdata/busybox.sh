# Usage: busybox.sh EMPTY_DIRECTORY IMAGE
# Builds IMAGE from this machine's static BusyBox, with a second user and a few files.
set -eu
umask 022
cd "$1"
mkdir -p bin etc/app/conf.d srv/app/state tmp
cp /bin/busybox bin/
for applet in $(bin/busybox --list); do [ -e "bin/$applet" ] || ln -s busybox "bin/$applet"; done
printf 'root:x:0:0::/:/bin/sh\napp:x:1000:1000::/srv/app:/bin/sh\n' >etc/passwd
printf 'root:x:0:\napp:x:1000:\nstaff:x:50:app\n' >etc/group
echo 'part of the image' | tee etc/app/conf.d/default.conf tmp/from-image >srv/app/state/seed
chmod 1777 tmp
chown -R 1000:1000 srv/app
tar -c bin etc srv tmp | docker import -c 'ENV PATH=/bin' - "$2"
