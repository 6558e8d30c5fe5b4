# shellcheck shell=bash
# Tests each argument, such as 10.0.0.1>tcp/10.0.0.2/7480. For TCP it prints the argument if the
# port is open. For UDP it sends the argument, and listen.sh prints it.
exec 2>/dev/null
for probe; do
	device=/dev/${probe#*>}
	case $device in
	/dev/tcp/*) timeout 8 bash -c ': <>"$0"' "$device" && echo "$probe" & ;;
	/dev/udp/*) for _ in 1 2 3 4 5; do echo "$probe" >"$device"; sleep 0.4; done & ;;
	esac
done
wait
