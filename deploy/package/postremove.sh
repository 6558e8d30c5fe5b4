#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
[ "$1" = purge ] || exit 0
# Volumes hold the user's data, so even a purge keeps them.
data=/var/lib/orchd
[ -d $data ] || exit 0
find $data -mindepth 1 -maxdepth 1 ! -name volumes -exec rm -rf {} +
rmdir $data/volumes $data 2>/dev/null || true
[ ! -d $data ] || echo "orchd: volumes were kept in $data/volumes"
