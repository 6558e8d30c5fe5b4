# Makes the project's files, because Git keeps neither owners nor empty directories.
directory() { mkdir "$1"; chown "$2" "$1"; chmod "$3" "$1"; }
file() { echo "$1" >"$1"; chown "$2" "$1"; chmod "$3" "$1"; }

directory empty 1000:1000 750
directory shared 1234:50 2775
directory spool 0:0 1777
directory data 1000:50 2770
file data/PG_VERSION 1000:1000 600

directory conf 1234:1234 755
file conf/public 1234:1234 644
file conf/private 1000:1000 600
file conf/own 0:0 644

directory site 1000:1000 755
directory site/compiled 0:50 2775
directory site/spool 0:0 1777
file site/index.php 1000:1000 664
ln -s index.php site/link
chown -h 1000:1000 site/link

file public.ini 0:0 644
file run.sh 1234:1234 755
file id_own 0:0 600
file id_app 1000:1000 600
file tls.key 0:50 640
file large.bin 1000:1000 600
truncate -s 100k large.bin
file writable.ini 1000:50 644
file token.txt 1000:1000 400
file settings.txt 1234:50 640
