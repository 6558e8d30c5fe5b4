#!/bin/sh
# For a .deb, $1 is "remove" or "upgrade". For an .rpm, it is the number of versions that remain.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
# The next installation enables these units again.
for unit in orchd.socket orchaws.service acts-save.timer; do
	[ "$(systemctl is-enabled $unit 2>/dev/null)" = enabled ] || continue
	{ install -d -m 700 /var/lib/orchd && echo $unit >>/var/lib/orchd/units-to-enable; } || true # the disk may be full
done
# Run this even without a running systemd, as during an image build, to remove the units' symlinks.
systemctl disable --now acts-save.timer orchaws.service orchd.socket orchd.service >/dev/null 2>&1 || true
systemctl stop orchd-volumes.socket 'orchd-volumes@*.service' orchd-restore.socket 'orchd-restore@*.service' >/dev/null 2>&1 || true
# Remove the containers and iptables rules, which would otherwise be orphaned. A pushed image may exist only here.
# Do not source /etc/default/orchd: it has systemd's syntax, which a shell may parse differently.
options=$(sed -n 's/^ORCHD_OPTS=//p' /etc/default/orchd 2>/dev/null | tail -n 1 | tr -d "\"'")
# shellcheck disable=SC2086
orchd purge --keep-images $options 2>/dev/null || orchd purge --keep-images ||
	echo "orchd: some of this node's containers may remain; check with 'docker ps'" >&2
systemctl stop orchd-watchdog.socket 'orchd-watchdog@*.service' >/dev/null 2>&1 || true
