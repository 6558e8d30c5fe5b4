# shellcheck shell=bash
# Prints facts about this machine as KEY=VALUE lines. $1 is the version to install.
exec 2>/dev/null
has() { command -v "$1" >/dev/null; }
ctl() { orchctl --addr /run/orchd/orchd.sock "$@"; }

echo "system=$(uname -s)"
echo "processor=$(uname -m)"
echo "hostname=$(uname -n)"
echo "time=$(date +%s)"
echo "free_mib=$(df -Pm /var/lib | awk 'NR == 2 {print $4}')"
[ -d /run/systemd/system ] || echo missing=systemd
for tool in ip ss flock timeout sha256sum systemd-socket-activate; do
	has $tool || echo "missing=$tool"
done

installed=
if has apt-get; then
	echo format=deb
	installed=$(dpkg-query -W -f '${db:Status-Status} ${Version}' orch | sed -n 's/^installed //p')
elif has dnf; then
	echo format=rpm
	installed=$(rpm -q --qf '%{VERSION}' orch) || installed=
fi
echo "installed=$installed"
printf '%s\n' "$installed" "$1" | sort -CV || echo newer=yes
{ has dockerd || [ -S /var/run/docker.sock ] && has docker; } && echo docker=yes

interface=$(ip -4 route show default | sed -n '1s/.* dev \([^ ]*\).*/\1/p')
ip -o -4 address show dev "$interface" scope global | awk -F '[ /]+' 'NR == 1 {print "default_ip=" $4}'
ip -o -4 address show | awk -F '[ /]+' '{print "ip=" $4}'
ss -Hlntup | awk '{split($7, process, "\""); print "listener=" $1, $5, process[2]}'

if [ -d /sys/module/wireguard ] || modprobe -n wireguard; then
	echo wireguard=ready
elif (: <>/dev/net/tun); then
	if has wireguard-go || has wireguard; then echo wireguard=ready; elif has apt-get; then echo wireguard=installable; fi
fi

echo "options=$(sed -n 's/^ORCHD_OPTS=//p' /etc/default/orchd | tail -n 1)"
[ -e /var/lib/orchd/node.json ] && echo "identity=$(tr -d '\n' </var/lib/orchd/node.json)"
echo "status=$(ctl status -o json | tr -d '\n')"
echo "tunnel=$(ctl wireguard status -o json | tr -d '\n')"
