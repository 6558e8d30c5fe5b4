#!/bin/sh
# Only for the .deb. $1 is "upgrade" or "install", and $2 the previous version, which dpkg remembers after a removal.
# postinstall.sh gets the same arguments for both, so this file tells it that the package had been removed.
set -e
case "$1:$2" in
install:?*)
	install -d -m 700 /var/lib/orchd
	touch /var/lib/orchd/units-to-enable
	;;
esac
