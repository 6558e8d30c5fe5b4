package setup

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/ssh"
)

//go:embed inspect.sh
var inspectScript string

// machine is one of the machines that the user has named.
type machine struct {
	target       string
	controlPath  string
	sudo         bool
	unprivileged bool // so some facts are missing
	facts
	inspected    bool
	clockOffset  time.Duration
	newOptions   []string // orchd flags that setup has to add
	packages     []string // those of the distribution that setup has to install
	uploadRestic bool
	deferPorts   bool // the new node has to leave ports 80 and 443 to Docker
	problems     []string
	warnings     []string // unlike problems, they do not stop the run
}

// facts is the output of inspect.sh.
type facts struct {
	system, processor, format, hostname string
	missing                             []string // required programs
	modulesMissing                      string   // the kernel's release, if it lacks the modules of iptables
	time                                time.Time
	disks                               []disk
	uncheckedDisks                      []string // the directories for which df has failed
	installed                           string   // version of the package
	newer                               bool     // than the one to install
	docker                              bool
	dockerSnap, runsCompose             bool
	wanted                              []string // packages that Docker or orchd need, and that are not installed
	restic                              string   // version
	localRestic                         bool     // resticPath exists
	ufw                                 []string // the lines of its status, if it is active
	zone                                string   // of firewalld, if it filters the default interface
	zonePorts                           []string
	nftablesFlushes                     []string // the unit and its files, if they flush Docker's rules
	defaultIP, defaultInterface         string
	ips                                 []string
	listeners                           []listener
	services                            []string // the running units
	wireGuardSupport                    string   // ready, installable or empty
	wireGuardOn                         bool
	options                             string // ORCHD_OPTS
	arguments                           string // of the running orchd
	processVersion                      string // of the running orchd
	stopped                             bool   // orchd's unit is neither running nor starting
	plainOptions                        bool   // setup can add to them without losing any
	portsDeferred                       bool
	clusterID                           string
	storedID                            string      // of a member, or of a node that was reset to join again
	status                              *api.Status // nil unless orchd responds
}

// listener is a socket in use. Its port has the form 80/tcp.
type listener struct{ ip, port, process string }

// disk is the file system for one use: images, state, packages or programs.
type disk struct {
	use, mount string
	freeMiB    int64
}

// tunnel is the output of 'orchctl wireguard status'.
type tunnel struct{ Mode string }

func (t tunnel) isOn() bool { return t.Mode != "" && t.Mode != "off" }

var plainOptionsRE = regexp.MustCompile(`^("[^"'\\]*"|'[^"'\\]*'|[^"'\\]*)$`)

// parseLines returns the values of KEY=VALUE lines.
func parseLines(text string) map[string][]string {
	all := map[string][]string{}
	for line := range strings.Lines(ssh.Printable(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		all[key] = append(all[key], value)
	}
	return all
}

func parseFacts(text string) (facts, error) {
	all := parseLines(text)
	one := func(key string) string { return cmp.Or(all[key]...) }
	f := facts{
		system: one("system"), processor: one("processor"), format: one("format"), hostname: one("hostname"),
		missing: all["missing"], installed: one("installed"), newer: one("newer") != "", docker: one("docker") != "",
		defaultIP: one("default_ip"), ips: all["ip"], wireGuardSupport: one("wireguard"), options: strings.Trim(one("options"), `"'`),
		services: all["service"], wanted: all["wanted"], restic: one("restic"), localRestic: one("local_restic") != "",
		ufw: all["ufw"], zone: one("zone"), zonePorts: all["zone_ports"], defaultInterface: one("interface"),
		portsDeferred:   one("ports_deferred") != "",
		dockerSnap:      one("docker_snap") != "",
		runsCompose:     one("compose") != "",
		uncheckedDisks:  all["unchecked_disk"],
		arguments:       one("arguments"),
		processVersion:  one("process_version"),
		stopped:         one("stopped") != "",
		modulesMissing:  one("modules_missing"),
		nftablesFlushes: all["nftables_flush"],
		plainOptions:    plainOptionsRE.MatchString(one("options")) && one("own_unit") == "",
	}

	seconds, err := strconv.ParseInt(one("time"), 10, 64)
	if err != nil {
		return f, fmt.Errorf("read the clock: %w", err)
	}

	f.time = time.Unix(seconds, 0)
	for _, line := range all["disk"] {
		var d disk
		if _, err := fmt.Sscan(line, &d.use, &d.freeMiB, &d.mount); err != nil {
			return f, fmt.Errorf("read the free space %q: %w", line, err)
		}
		f.disks = append(f.disks, d)
	}

	for _, line := range all["listener"] {
		protocol, rest, _ := strings.Cut(line, " ")
		addr, process, _ := strings.Cut(rest, " ")
		if i := strings.LastIndex(addr, ":"); i >= 0 {
			f.listeners = append(f.listeners, listener{addr[:i], addr[i+1:] + "/" + protocol, process})
		}
	}

	var identity, beforeReset struct {
		ClusterID string `json:"cluster_id"`
		NodeID    string `json:"node_id"`
	}

	var wireGuard tunnel
	_ = json.Unmarshal([]byte(one("identity_before_reset")), &beforeReset) // orchd ignores a damaged one too

	for key, into := range map[string]any{"identity": &identity, "status": &f.status, "tunnel": &wireGuard} {
		if err := json.Unmarshal([]byte(cmp.Or(one(key), "null")), into); err != nil {
			return f, fmt.Errorf("read the node's %s: %w", key, err)
		}
	}

	f.clusterID, f.storedID = identity.ClusterID, cmp.Or(identity.NodeID, beforeReset.NodeID)
	if f.status != nil {
		f.clusterID = cmp.Or(f.status.ClusterID, f.clusterID)
	}

	f.wireGuardOn = wireGuard.isOn()
	return f, nil
}

func (m *machine) report(format string, args ...any) {
	m.problems = append(m.problems, fmt.Sprintf(format, args...))
}

func (m *machine) warn(format string, args ...any) {
	m.warnings = append(m.warnings, fmt.Sprintf(format, args...))
}

// asRoot returns commands as the user has to type them on the machine, in quotes.
func (m *machine) asRoot(commands ...string) string {
	if m.sudo {
		return "'sudo " + strings.Join(commands, " && sudo ") + "'"
	}
	return "'" + strings.Join(commands, " && ") + "'"
}

// connect logs in and finds out how to become root. It reports whether scripts can run.
func (m *machine) connect(ctx context.Context) bool {
	out, err := m.run(ctx, nil, `if [ "$(id -u)" = 0 ]; then echo root; elif sudo -n bash -c true; then echo sudo; else id -un; fi`)
	if err != nil {
		m.report("cannot connect: %v", err)
		return false
	}
	m.sudo = string(out) == "sudo\n"
	m.unprivileged = !m.sudo && string(out) != "root\n"
	if m.unprivileged {
		m.report(`this user cannot use sudo without a password: connect as root, or as root run 'echo "%s ALL=(ALL) NOPASSWD: ALL" >>/etc/sudoers.d/orch'`,
			strings.TrimSpace(ssh.Printable(string(out))))
	}
	return true
}

func (m *machine) inspect(ctx context.Context, version string) {
	start := time.Now()
	out, err := m.run(ctx, nil, inspectScript, version)
	if err == nil {
		m.facts, err = parseFacts(string(out))
	}
	if err != nil {
		m.report("cannot inspect the machine: %v", err)
		return
	}
	// The clock was read at some moment between start and now.
	m.inspected, m.clockOffset = true, max(0, start.Sub(m.time), time.Until(m.time))
}

// option returns the value that one of orchd's flags has, or will have, on the machine.
func (m *machine) option(flag string) string {
	return flagValue(append(strings.Fields(m.options), m.newOptions...), flag)
}

func flagValue(words []string, flag string) (value string) {
	for i, word := range words {
		if v, ok := strings.CutPrefix(word, flag+"="); ok {
			value = v
		} else if word == flag && i+1 < len(words) {
			value = words[i+1]
		}
	}
	return value
}

func (m *machine) isMember() bool { return m.clusterID != "" }

func (m *machine) platform() platform { return platform{m.format, goArch[m.processor]} }

func (m *machine) nodeID() string {
	return cmp.Or(m.option("--node-id"), m.storedID, strings.ToLower(m.hostname))
}

// bindIP is the address on which orchd listens.
func (m *machine) bindIP() string {
	if ip := m.option("--addr"); ip != "" && ip != "auto" {
		return ip
	}
	return m.defaultIP
}

// peerIP is the address at which the other nodes reach the machine.
func (m *machine) peerIP() string { return cmp.Or(m.option("--advertise-addr"), m.bindIP()) }

// isOnNodeAddress reports whether a listener would conflict with one of orchd on the same port.
func (m *machine) isOnNodeAddress(l listener) bool {
	return slices.Contains([]string{"*", "0.0.0.0", "[::]", m.bindIP(), m.defaultIP}, l.ip)
}

// portUser returns the process that listens on a port of the node's addresses, unless the node leaves it that port.
func (m *machine) portUser(port string) (process string, used bool) {
	for _, l := range m.listeners {
		if l.port == port && m.isOnNodeAddress(l) && !m.defersTo(l) {
			return l.process, true
		}
	}
	return "", false
}

// runningVersion returns the release that the cluster has recorded for the node.
func (m *machine) runningVersion() string {
	if m.status != nil {
		for _, n := range m.status.Nodes {
			if n.ID == m.nodeID() {
				return n.Version
			}
		}
	}
	return ""
}
