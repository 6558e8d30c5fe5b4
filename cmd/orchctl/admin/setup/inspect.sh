# shellcheck shell=bash
# Prints facts about this machine as KEY=VALUE lines. $1 is the version to install.
exec 2>/dev/null
has() { command -v "$1" >/dev/null; }
ctl() { orchctl --addr /run/orchd/orchd.sock "$@"; }

# An interrupted run may still be installing. Its orchd would then take the ports while they are tested.
[ ! -e /var/cache/orch-setup/lock ] || flock /var/cache/orch-setup/lock true

echo "system=$(uname -s)"
echo "processor=$(uname -m)"
echo "hostname=$(uname -n)"
echo "time=$(date +%s)"
# Prints the free MiB and the mount point of the file system on which $2 is, or will be.
disk() {
	local dir=$2
	until [ -e "$dir" ]; do dir=$(dirname "$dir"); done
	df -Pk "$dir" | awk -v use="$1" -v dir="$dir" '
		NR == 2 && $4 ~ /^[0-9]+$/ {printf "disk=%s %.0f %s\n", use, int($4 / 1024), $6; found = 1}
		END {if (!found) print "unchecked_disk=" dir}'
}
data_root=$(sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/docker/daemon.json)
disk images "${data_root:-/var/lib/docker}"
# Docker 29 keeps images in containerd's directory.
containerd_root=$(sed -n "s/^root *= *[\"']\([^\"']*\).*/\1/p" /etc/containerd/config.toml)
disk images "${containerd_root:-/var/lib/containerd}"
disk state /var/lib/orchd
disk packages /var/cache/orch-setup
disk programs /usr/bin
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
	# RHEL 10 has the modules of iptables in a package that its cloud images leave out.
	has modprobe && [ ! -d /sys/module/xt_addrtype ] && ! modprobe -n xt_addrtype && echo "modules_missing=$(uname -r)"
fi
echo "installed=$installed"
printf '%s\n' "$installed" "$1" | sort -CV || echo newer=yes
{ has dockerd || [ -S /var/run/docker.sock ] && has docker; } && echo docker=yes
# The snap's docker command is not in every PATH, so its unit counts too.
[ -e /etc/systemd/system/multi-user.target.wants/snap.docker.dockerd.service ] && echo docker_snap=yes
# A request would start a stopped Docker through its socket unit.
grep -qx dockerd /proc/[0-9]*/comm &&
	[[ $(timeout 10 docker info --format '{{.DockerRootDir}}') == */snap/docker/* ]] && echo docker_snap=yes
has iptables || echo wanted=iptables
[ -s /etc/ssl/certs/ca-certificates.crt ] || [ -d /etc/pki/tls ] || echo wanted=ca-certificates
grep -q Y /sys/module/apparmor/parameters/enabled && ! has apparmor_parser && echo wanted=apparmor
PATH=/usr/local/bin:/usr/bin restic version | awk '{print "restic=" $2}' # the one that orchd finds
[ -e /usr/local/bin/restic ] && echo local_restic=yes

# The same look-up as that of orchd --addr auto. It sends no packet.
route=$(ip -4 route get 192.0.2.1)
[[ $route =~ ' src '([0-9.]+) ]] && echo "default_ip=${BASH_REMATCH[1]}"
[[ $route =~ ' dev '([^ ]+) ]] && interface=${BASH_REMATCH[1]}
echo "interface=$interface"
ip -o -4 address show | awk -F '[ /]+' '{print "ip=" $4}'
ss -Hlntup | awk '{split($7, process, "\""); print "listener=" $1, $5, process[2]}'
# Without its userland proxy, Docker needs no listener for a published port.
systemctl -q is-active docker && timeout 10 docker ps --format '{{.Ports}}' | tr ' ' '\n' |
	sed -En 's#^([0-9.]+:(80|443))(-[0-9]+)?->.*/tcp,?$#listener=tcp \1 dockerd#p'
systemctl -q is-active docker &&
	echo "compose=$(timeout 10 docker ps -q --filter label=com.docker.compose.oneoff=False | sed -n 1p)"
[ -e /var/lib/orchd/defer-ports ] && echo ports_deferred=yes
systemctl list-units --plain --no-legend --type service --state running | awk '{print "service=" $1}'

ufw status verbose | sed -n '/^Status: active/,$s/^/ufw=/p'
if firewall-cmd -q --state; then
	zone=$(firewall-cmd --get-zone-of-interface="$interface") || zone=$(firewall-cmd --get-default-zone)
	firewall-cmd --zone="$zone" --list-all | grep -q 'target: ACCEPT' || echo "zone=$zone"
	# A rich rule, or a zone with sources, opens a port to some clients.
	for zone in "$zone" $(firewall-cmd --get-active-zones | awk '/^[^ ]/ {zone = $1} /sources:/ {print zone}'); do
		rules=$(firewall-cmd --zone="$zone" --list-all)
		echo "$rules"
		sed -n 's/^ *services://p; s/.* service name="\([^"]*\)".* accept.*/\1/p' <<<"$rules" | xargs -rn1 firewall-cmd --info-service
	done | sed -n 's/^ *ports:/zone_ports=/p; s/.* port port="\([^"]*\)" protocol="tcp".* accept.*/zone_ports=\1/p'
fi

# Docker's rules are part of the nftables ruleset, unless it writes none, or uses the legacy backend of iptables.
docker_uses_nftables() {
	[[ $(iptables --version) != *legacy* ]] && ! grep -q '"iptables" *: *false' /etc/docker/daemon.json
}
nftables_is_on() { systemctl -q is-active nftables || [[ $(systemctl is-enabled nftables) == enabled* ]]; }
if nftables_is_on && docker_uses_nftables; then
	flush='flush\s+ruleset\s*([;#]|$)'
	commands=$(systemctl show --value -p ExecStart -p ExecReload -p ExecStop -p ExecStopPost nftables)
	grep -qE "$flush" <<<"$commands" && echo nftables_flush=nftables.service
	sed -En 's/.* (-f|--file) ([^ ]+).*/\2/p' <<<"$commands" | sort -u | xargs -r grep -lE "^[^#]*$flush" |
		sed 's/^/nftables_flush=/'
fi

if [ -d /sys/module/wireguard ] || modprobe -n wireguard; then
	echo wireguard=ready
elif (: <>/dev/net/tun); then
	if has wireguard-go || has wireguard; then echo wireguard=ready; elif has apt-get; then echo wireguard=installable; fi
fi

echo "options=$(sed -n 's/^\s*ORCHD_OPTS\s*=\s*//p' /etc/default/orchd | tail -n 1)"
pid=$(systemctl show --value -p MainPID orchd)
echo "arguments=$(tr '\0\n' '  ' <"/proc/${pid:-0}/cmdline")"
# The file on disk is already the next release after an upgrade that failed.
echo "process_version=$("/proc/${pid:-0}/exe" version)"
case $(systemctl show --value -p ActiveState orchd) in inactive | failed) echo stopped=yes ;; esac
unit=$(sed 's/\s*$//' /etc/systemd/system/orchd.service{,.d/*.conf})
grep -qE '^\s*(Environment=.*ORCHD_OPTS|EnvironmentFile=$|ExecStart=)' <<<"$unit" && echo own_unit=yes
sed -n 's/^\s*EnvironmentFile=-\?//p' <<<"$unit" | xargs -rd '\n' sed -n 's/^\s*ORCHD_OPTS.*/own_unit=yes/p'
[ -e /var/lib/orchd/node.json ] && echo "identity=$(tr -d '\n' </var/lib/orchd/node.json)"
# As in datadir.StoredNodeID: a node that has set its state aside, but kept its key, also keeps its ID.
newest=
for dir in /var/lib/orchd/left-*; do
	[ "$dir" -nt "$newest" ] && newest=$dir
done
[ "$newest" ] && [ ! -e "$newest/node.key" ] && echo "identity_before_reset=$(tr -d '\n' <"$newest/node.json")"
echo "status=$(ctl status -o json | tr -d '\n')"
echo "tunnel=$(ctl wireguard status -o json | tr -d '\n')"
