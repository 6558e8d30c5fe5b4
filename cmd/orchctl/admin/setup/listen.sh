# shellcheck shell=bash
# Listens at the address $1 on the other arguments, such as 7482/udp, until standard input ends.
# It prints "orch-setup-ready", and then the datagrams that arrive. It needs nothing but systemd.
ip=$1
shift
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
export SYSTEMD_LOG_LEVEL=err
for port; do
	case $port in
	*/tcp) timeout 120 systemd-socket-activate --accept -l "$ip:${port%/*}" true & ;;
	*/udp) timeout 120 systemd-socket-activate --datagram -l "$ip:${port%/*}" sh -c 'exec cat <&3' & ;;
	esac
done
for port; do
	until ss -Hln "--${port#*/}" src "$ip:${port%/*}" | grep -q .; do
		[ $SECONDS -lt 30 ] || { echo "cannot listen on port $port" >&2; exit 1; }
		sleep 0.1
	done
done
echo orch-setup-ready
read -r -t 120 || true
