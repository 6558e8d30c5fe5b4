#!/bin/sh
# $1 is "configure" for a .deb, and $2 the version before; for an .rpm how many versions there are.
set -e
getent group orch >/dev/null || groupadd --system orch
case "$1:$2" in
configure:?* | 2:*)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
		# A start of orchd would start this socket too, but a reload does not.
		systemctl start orchd-volumes.socket || echo "orchd: orchd-volumes.socket did not start, so volumes may not be able to move to this node" >&2
		# An orchd of before there was a reload, and one that is not well, are started anew.
		systemctl reload orchd.service 2>/dev/null || systemctl try-restart orchd.service
		systemctl try-restart orchaws.service
	fi
	;;
*)
	systemctl enable orchd.service >/dev/null 2>&1 || true
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
		systemctl start orchd.service
		echo "orchd runs. 'orchctl init' makes a cluster of this machine; it prints the line for the others."
	fi
	;;
esac
