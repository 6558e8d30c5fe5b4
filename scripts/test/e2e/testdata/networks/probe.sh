#!/bin/sh
# Usage: probe.sh HOST:PORT...
# Prints, in one line, what those servers respond that accept a connection.
for target; do
	timeout 4 nc -w 3 "${target%:*}" "${target##*:}" </dev/null 2>/dev/null &
done | sort -u | xargs
