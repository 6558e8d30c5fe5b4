#!/bin/sh
# For a .deb, $1 is "configure" and $2 the previous version, or $1 is "abort-…" after a step that failed.
# For an .rpm, $1 is the number of installed versions.
set -e

# This file exists if the package had been removed. It lists the optional units that were enabled then.
units_to_enable=/var/lib/orchd/units-to-enable

systemd_runs() { [ -d /run/systemd/system ]; }
orchd_property() { systemctl show --property="$1" --value orchd.service; }

enable_and_start() {
	if systemd_runs; then systemctl daemon-reload; fi

	optional_units=$(cat $units_to_enable 2>/dev/null) || true
	for unit in $optional_units orchd.service; do
		[ "$(systemctl is-enabled "$unit" 2>/dev/null)" != masked ] || continue
		systemctl enable "$unit" >/dev/null 2>&1 || true
		systemd_runs || continue
		case $unit in
		orchaws.service) systemctl start --no-block "$unit" ;; # it may wait for other machines
		*) systemctl start "$unit" ;;
		esac
	done
	rm -f $units_to_enable

	systemd_runs && systemctl --quiet is-active orchd.service || return 0
	if [ -e /var/lib/orchd/node.json ]; then
		echo "orchd is running, with the data that it had before."
	else
		echo "orchd is running. Run 'orchctl init' to create a cluster and print the join command for other machines."
	fi
}

# Never restarts an orchd that can hand over: after a failed reload it still serves, and a restart would fail as well.
replace_orchd() {
	if [ "$(orchd_property CanReload)" = yes ] && systemctl --quiet is-active orchd.service; then
		systemctl reload orchd.service 2>/dev/null && return 0
		case $(orchd_property ExecReload) in
		*status=69[\ /]*) ;; # the running orchd hangs
		*) return 1 ;;
		esac
	fi
	systemctl try-restart orchd.service
}

# Enables nothing, and leaves a stopped orchd stopped.
upgrade() {
	systemd_runs || return 0
	systemctl daemon-reload

	# Starting orchd also starts these sockets, but reloading it does not.
	systemctl start orchd-volumes.socket || echo "orchd: orchd-volumes.socket did not start, so volumes may not be able to move to this node" >&2
	systemctl start orchd-restore.socket || echo "orchd: orchd-restore.socket did not start, so this node may not be able to restore backups" >&2
	systemctl start orchd-watchdog.socket || echo "orchd: orchd-watchdog.socket did not start, so the watchdog will run inside orchd.service" >&2

	began=$(date +%s)
	if ! replace_orchd; then
		journalctl --quiet --unit orchd.service --since "@$began" --output cat | grep '^orchd: ' | tail -n 3 >&2
		echo "orchd: the new release failed to start: see 'journalctl -u orchd', fix the cause, and run 'systemctl reload orchd'" >&2
		exit_code=1
		return 0
	fi

	systemctl try-restart --job-mode=ignore-requirements orchaws.service # its Wants= would start orchd
}

getent group orch >/dev/null || groupadd --system orch

exit_code=0
case "$1:$2" in
configure: | 1: | abort-remove:*) enable_and_start ;;
configure:*)
	upgrade # an orchd may be running, even if the package was removed at some time
	if [ -e $units_to_enable ]; then enable_and_start; fi
	;;
abort-*) ;; # the installed release stays as it is
*) upgrade ;;
esac

# Neither rpm nor systemctl syncs what it writes, and the node must start after a power cut.
sync -f /etc /usr || echo "orchd: the installation could not be written to disk, so check the disk" >&2
exit $exit_code
