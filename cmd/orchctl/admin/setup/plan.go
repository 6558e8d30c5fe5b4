package setup

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// maxClockOffset keeps any two nodes within the five minutes that certificates tolerate.
	maxClockOffset = 2 * time.Minute
	// A new machine needs room for Docker and a first image, and every machine for the package.
	minImagesFreeMiB = 2048
	minFreeMiB       = 512
)

// plan is what setup will do, provided that no machine has a problem.
type plan struct {
	upgrade, add []*machine
	start        []*machine // stopped members, which are upgraded together
	public       bool       // some traffic between nodes crosses the internet
	wireGuard    bool
	plainText    bool // the user has declined WireGuard, and a join needs that choice on record
}

// resumeOrder moves the machine to the front on which an interrupted run has created the cluster.
// That run has installed the release everywhere before. A bare first machine stays first, so that
// a mistyped name does not add it to some other cluster.
func resumeOrder(machines []*machine, version string) {
	i := slices.IndexFunc(machines, (*machine).isMember)
	if i > 0 && machines[0].installed == version && machines[i].installed == version {
		machines[0], machines[i] = machines[i], machines[0]
	}
}

// makePlan decides what to do, and records the problems of each machine. The first machine
// determines the cluster, after resumeOrder.
func makePlan(machines []*machine, r release, cfg Config) (p plan) {
	resumeOrder(machines, r.version)
	first := machines[0]
	machines = slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !m.inspected })
	p.start = membersToStart(machines, r.version)
	for _, m := range machines {
		m.chooseAddress(cfg.nodeAddr(m.target))
		p.public = p.public || isPublic(m.peerIP())
		isCurrent := m.installed == r.version && m.runningVersion() == r.version
		if !m.isMember() {
			p.add = append(p.add, m)
		} else if !isCurrent && !slices.Contains(p.start, m) {
			p.upgrade = append(p.upgrade, m)
		}
	}

	enabledAutomatically := cfg.WireGuard == "auto" && p.public && len(p.add) > 0
	p.wireGuard = first.wireGuardOn || cfg.WireGuard == "on" || enabledAutomatically
	p.plainText = cfg.WireGuard == "off" && p.public && len(p.add) > 0
	if first.wireGuardOn && cfg.WireGuard == "off" {
		first.report("its cluster uses WireGuard: leave out --wireguard off, or run 'orchctl wireguard off' first")
	}

	profile := clusterProfile(first, p.add)
	for _, m := range p.add {
		m.chooseProfile(profile)
		if slices.Contains(p.start, first) { // the cluster's settings and names are unknown
			m.report("it cannot join while orchd is stopped on %s: leave it out, and add it afterwards", first.target)
		}
	}

	for i, m := range machines {
		m.checkSystem(r)
		m.checkRunningRelease()
		m.checkDockerSnap()
		m.checkNftables()
		m.checkDisks()
		m.checkNetwork(p.wireGuard)
		m.checkMembership(first, p.start)
		m.checkUnique(machines[:i])
	}

	return p
}

// sharedAddresses (RFC 6598) are used by providers' internal networks and by Tailscale.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

func isPublic(ip string) bool {
	a, err := netip.ParseAddr(ip)
	return err == nil && a.IsGlobalUnicast() && !a.IsPrivate() && !sharedAddresses.Contains(a)
}

// chooseAddress makes ip, if set, the address at which the other nodes reach the machine.
func (m *machine) chooseAddress(ip string) {
	switch {
	case ip == "" || ip == m.peerIP():
	case m.isMember() || m.option("--advertise-addr") != "":
		m.report("--node-addr %s: the node already has the address %s (see /etc/default/orchd)", ip, m.peerIP())
	case !m.plainOptions:
		m.report("--node-addr %s: setup cannot extend this machine's ORCHD_OPTS: write all flags on one line of /etc/default/orchd, "+
			"without inner quotes, and remove ORCHD_OPTS and ExecStart from your systemd drop-ins", ip)
	case !slices.Contains(m.ips, ip):
		m.newOptions = []string{"--advertise-addr", ip}
	case m.option("--proxy-addr") == "" && m.defaultIP != "":
		m.newOptions = []string{"--addr", ip, "--proxy-addr", m.defaultIP + ":80"} // clients still come from the internet
	default:
		m.newOptions = []string{"--addr", ip}
	}
}

func (m *machine) checkSystem(r release) {
	switch p := m.platform(); {
	case m.system != "Linux":
		m.report("the system is %s: orch needs Linux", m.system)
	case p.arch == "":
		m.report("the processor is %s: orch needs amd64 or arm64", m.processor)
	case p.format == "":
		m.report("found neither apt nor dnf: install orch by hand (docs/install.md)")
	case r.files[p] == "":
		m.report("there is no .%s package for %s: build it with 'make package'", p.format, p.arch)
	}

	if slices.Equal(m.missing, []string{"ip", "ss"}) && m.format != "" { // the others are part of every system with systemd
		m.report("ip and ss are missing: run %s", m.installCommand(map[string]string{"deb": "iproute2", "rpm": "iproute"}[m.format]))
	} else if len(m.missing) > 0 {
		m.report("required programs are missing: %s", strings.Join(m.missing, ", "))
	}

	if m.modulesMissing != "" && !m.isMember() {
		m.report("the kernel lacks xt_addrtype, which Docker and orchd need: run %s; "+
			"if that version is gone, update the kernel and reboot first",
			m.asRoot("dnf -y install kernel-modules-extra-"+m.modulesMissing))
	}

	if m.newer {
		m.report("orch %s is installed, which is newer than %s: use the newer packages", m.installed, r.version)
	}
	if m.clockOffset > maxClockOffset {
		m.report("the clock differs from this computer's by %s: run %s", m.clockOffset.Round(time.Second), m.asRoot("timedatectl set-ntp true"))
	}
}

// checkDockerSnap only warns of a member, which must still get its upgrades.
func (m *machine) checkDockerSnap() {
	const problem = "Docker is installed as a snap, which cannot mount orch's volumes and files: " +
		"use another machine, or replace the snap (docs/install.md#the-docker-snap)"
	if !m.dockerSnap {
		return
	}

	if m.isMember() {
		m.warn(problem)
	} else {
		m.report(problem)
	}
}

func (m *machine) checkDisks() {
	if dirs := slices.Compact(slices.Sorted(slices.Values(m.uncheckedDisks))); len(dirs) > 0 {
		m.warn("the free space was not checked, because 'df -Pk %s' fails", strings.Join(dirs, " "))
	}

	reported := map[string]bool{}
	for _, d := range m.disks {
		need := int64(minFreeMiB)
		if d.use == "images" {
			if m.isMember() { // neither an upgrade nor a login needs that disk
				continue
			}
			need = minImagesFreeMiB
		}
		if d.freeMiB < need && !reported[d.mount] {
			reported[d.mount] = true
			m.report("the file system %s has %d MiB free, and needs %d MiB for %s: enlarge it, or find large files with %s",
				d.mount, d.freeMiB, need, d.use, m.asRoot("du -xhd2 "+d.mount))
		}
	}
}

func (m *machine) checkNetwork(wireGuard bool) {
	if m.bindIP() == "" {
		m.report("there is no IPv4 default route: choose an address with --node-addr")
	}
	if wireGuard && m.wireGuardSupport == "" && !m.unprivileged {
		m.report("WireGuard needs its kernel module, or /dev/net/tun and wireguard-go: on a trusted network, pass --wireguard off")
	}

	for _, flag := range []string{"--api-addr", "--raft-addr", "--gossip-addr", "--socket", "--data-dir"} {
		if m.option(flag) != "" {
			m.report("/etc/default/orchd sets %s, which setup does not support: manage this node by hand (docs/install.md)", flag)
		}
	}

	mayBeMember := m.unprivileged && m.installed != "" // the facts that would show it are missing
	if m.isMember() || mayBeMember {
		return
	}

	ports := append(clusterPorts(wireGuard), "7483/tcp")
	if addr := m.option("--proxy-addr"); addr == "" || addr == m.defaultIP+":80" {
		ports = append(ports, "80/tcp", "443/tcp")
		m.checkFirewall()
		m.chooseDeferral()
	}

	for _, port := range ports {
		switch process, used := m.portUser(port); {
		case !used || m.isOrchd(process):
		case slices.Contains(m.services, process+".service"):
			m.report("port %s is in use by %s: stop it with %s", port, process, m.asRoot("systemctl disable --now "+process))
		default:
			m.report("port %s is in use by %s: stop it", port, cmp.Or(process, "another program"))
		}
	}
}

// isOrchd reports whether a listening process is orchd, or systemd with its copy of orchd's sockets.
func (m *machine) isOrchd(process string) bool {
	return process == "orchd" || (process == "systemd" && m.status != nil)
}

var nodeIDRE = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,62}$`)

// renameAdvice says how to give the node another name.
func (m *machine) renameAdvice() string {
	if m.storedID != "" && !m.isMember() {
		return "it has that name from before 'orchd reset', so add --node-id NAME to ORCHD_OPTS in /etc/default/orchd"
	}
	return "change it with 'hostnamectl set-hostname NAME'"
}

func (m *machine) checkMembership(first *machine, toStart []*machine) {
	known := first.inspected && !first.unprivileged
	switch {
	case m.isMember() && known && !first.isMember():
		m.report("it belongs to another cluster (%s): to add machines to that cluster, name this one first", m.clusterID)
	case m.isMember() && known && m.clusterID != first.clusterID:
		m.report("it belongs to another cluster (%s) than %s: leave it out, or run 'orchctl leave' on it", m.clusterID, first.target)
	case m.isMember() && m.status == nil && !slices.Contains(toStart, m):
		m.report("it is a node, but orchd does not respond: see 'systemctl status orchd' there")
	case !nodeIDRE.MatchString(m.nodeID()):
		m.report("the host name %q is not a valid node name: %s", m.nodeID(), m.renameAdvice())
	case !m.isMember() && first.status != nil:
		for _, n := range first.status.Nodes {
			if n.ID == m.nodeID() && n.Addr != m.peerIP() && n.Addr != m.bindIP() {
				m.report("the cluster already has a node with the host name %q: %s", n.ID, m.renameAdvice())
			}
		}
	}
}

func (m *machine) checkUnique(others []*machine) {
	for _, other := range others {
		if m.bindIP() != "" && (m.bindIP() == other.bindIP() || m.peerIP() == other.peerIP()) {
			m.report("it has the same address as %s: name each machine once, and give each its own address", other.target)
		} else if m.nodeID() == other.nodeID() {
			m.report("it has the same host name as %s, %q: %s", other.target, m.nodeID(), m.renameAdvice())
		}
	}
}
