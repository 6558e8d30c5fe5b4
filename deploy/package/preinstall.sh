#!/bin/sh
# For a .deb, $1 is "upgrade" or "install" and $2 the previous version, which dpkg remembers after a removal,
# or $1 is "abort-upgrade" after a step that failed. For an .rpm, $1 is the number of installed versions.
set -e

# Queries the process, because the file on disk is already the next release after an upgrade that failed.
running_version() {
	pid=$(systemctl show --property=MainPID --value orchd.service) && "/proc/${pid:-0}/exe" version
}

# A release before 1.0.0 prints 0.DATE+HASH, or only the hash of its commit. orchctl setup has the same rule.
refuse_old_orchd() {
	version=$(running_version 2>/dev/null) || return 0
	case ${version#v} in
	1.0.0[~-]*) ;;
	[1-9]*.*) return 0 ;;
	esac

	cat >&2 <<-END
		orchd: nothing was installed: orchd $version is running, and a rolling upgrade needs 1.0.0 or later.
		orchd: Either upgrade all nodes to 1.0.0 first, or run 'systemctl stop orchd.socket orchaws orchd' on all nodes,
		orchd: install this package on all, and start them again (docs/upgrading.md).
		orchd: The node is unchanged, so ignore any advice below to run 'orchctl init'.
	END
	exit 1
}

[ "$1" = abort-upgrade ] || refuse_old_orchd

# postinstall.sh gets the same arguments in an upgrade, so this file tells it that the .deb had been removed.
case "$1:$2" in
install:?*)
	install -d -m 700 /var/lib/orchd
	touch /var/lib/orchd/units-to-enable
	;;
esac
