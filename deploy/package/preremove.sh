#!/bin/sh
# $1 is "remove" or "upgrade" for a .deb; for an .rpm how many versions stay.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
# Also where systemd does not run, as in an image that is made: links are there too.
systemctl disable --now acts-save.timer orchaws.service orchd.socket orchd.service >/dev/null 2>&1 || true
systemctl stop orchd-volumes.socket 'orchd-volumes@*.service' >/dev/null 2>&1 || true
# Containers and rules in iptables would be nobody's.
# systemd reads that file, and a shell might read it otherwise.
options=$(sed -n 's/^ORCHD_OPTS=//p' /etc/default/orchd 2>/dev/null | tail -n 1 | tr -d "\"'")
# shellcheck disable=SC2086
orchd purge $options 2>/dev/null || orchd purge || echo "orchd: containers of this node may be left: docker ps" >&2
