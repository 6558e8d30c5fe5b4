// Package agent is one node of the cluster: it wires consensus, membership,
// control, worker, proxy and API together, starts them in order and stops them
// in reverse. It owns the data folder and what of it outlives a restart.
//
// It promises that Run returns only when everything it started has ended, and
// that containers go on running when it does. It decides nothing: plans are made
// in control, requests are picked in proxy.
package agent

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/backup"
	"orch/agent/systemd"
)

// Ports of a node, as docs/operate.md lists them.
const (
	PortProxy   = 80
	PortTLS     = 443
	PortAPI     = 7480
	PortRaft    = 7481
	PortGossip  = 7482
	PortMetrics = 7483
)

// Config is everything a node is told at its start. Fields bear the names of
// orchd's flags.
type Config struct {
	NodeID      string // node-id
	DataDir     string // data-dir: raft.db, snapshots, identity; mode 0700
	VolumeDir   string // volume-dir: folders that containers share
	Addr        string // addr: host that peers reach and that containers are published on
	ProxyAddr   string // proxy-addr: host:port, public
	APIAddr     string // api-addr: host:port
	RaftAddr    string // raft-addr: host:port
	GossipAddr  string // gossip-addr: host:port
	MetricsAddr string // metrics-addr: host:port, loopback only
	Socket      string // socket: path of the operator's unix socket
	Engine      string // engine: docker or process
	// ProcessImages maps an image to the executable that the process engine
	// runs for it (process-image IMAGE=PATH).
	ProcessImages map[string]string
	Firewall      string        // firewall: auto or off
	AllowMetadata bool          // allow-metadata
	AllowMounts   []string      // allow-mount: paths that specs may name under mounts
	Registries    string        // registries: auto or off
	SocketGroup   string        // socket-group: who besides this user may use the socket; empty for nobody
	Profile       string        // profile: lan, cloud or wan
	Version       string        // of this program, told to the others
	SnapshotTo    string        // snapshot-to: folder or s3:// that the leader keeps files of the state in; empty for none
	SnapshotEvery time.Duration // snapshot-every
	SnapshotKeep  int           // snapshot-keep: files

	PublicAddrs []string // public-addr: IP addresses that the name has for this node; none is Addr
	DNSName     string   // dns-name: the name that the leader keeps; empty for none
	DNSServer   string   // dns-server: host or host:port that takes updates of it
	DNSKey      string   // dns-key: file of the key that they are signed with

	Requests Requests        // how requests are served
	Sockets  systemd.Sockets // public ports that are open already

	Relieve bool   // relieve: take over from the orchd that runs as this node
	Started func() // is called once the service manager has been told so; may be nil

	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// Default returns the configuration of a node alone on its machine.
func Default() Config {
	host, err := os.Hostname()
	if err != nil || !nodeRE.MatchString(strings.ToLower(host)) {
		host = "node"
	}
	return Config{
		NodeID: strings.ToLower(host), DataDir: "/var/lib/orchd", Addr: "127.0.0.1",
		Socket: "/run/orchd/orchd.sock", SocketGroup: "orch", Engine: "docker", Firewall: firewallAuto, Registries: registriesAuto, Profile: "lan",
		MetricsAddr: fmt.Sprintf("127.0.0.1:%d", PortMetrics), SnapshotEvery: time.Hour, SnapshotKeep: 48,
		Requests: defaultProxyConfig(),
	}
}

// Complete fills the addresses that follow from others.
func (c Config) Complete() Config {
	if c.Addr == addrAuto {
		c.Addr = cmp.Or(defaultRouteAddr(), addrAuto)
	}
	setDefault := func(p *string, port int) {
		if *p == "" {
			*p = net.JoinHostPort(c.Addr, fmt.Sprint(port))
		}
	}
	setDefault(&c.ProxyAddr, PortProxy)
	setDefault(&c.APIAddr, PortAPI)
	setDefault(&c.RaftAddr, PortRaft)
	setDefault(&c.GossipAddr, PortGossip)
	if c.Requests.TLSCert != "" {
		setDefault(&c.Requests.TLSAddr, PortTLS)
	}
	if host, _, err := net.SplitHostPort(c.ProxyAddr); err == nil && c.Requests.TLSAddr == "" {
		c.Requests.TLSAddr = net.JoinHostPort(host, fmt.Sprint(PortTLS))
	}
	if c.VolumeDir == "" && c.DataDir != "" {
		c.VolumeDir = filepath.Join(c.DataDir, "volumes")
	}
	for _, dir := range []*string{&c.DataDir, &c.VolumeDir} { // an engine mounts by whole paths alone
		if abs, err := filepath.Abs(*dir); err == nil && *dir != "" {
			*dir = abs
		}
	}
	return c
}

// minSnapshotEvery keeps a place from being flooded: a file is up to 2 MiB.
const minSnapshotEvery = 10 * time.Second

// localProxyAddr is where the containers of this machine reach its proxy, which may listen
// on every address.
func (c Config) localProxyAddr() string {
	host, port, err := net.SplitHostPort(c.ProxyAddr)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort(c.Addr, port)
	}
	return c.ProxyAddr
}

// publicAddrs are the addresses at which requests are served.
func (c Config) publicAddrs() []string { return []string{c.ProxyAddr, c.Requests.TLSAddr} }

var nodeRE = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// Validate says everything that is wrong, one line a fault: the flag, its value
// and what would be right.
func (c Config) Validate() error {
	var problems []error
	report := func(flag, value, want string) {
		problems = append(problems, fmt.Errorf("--%s %q: %s", flag, value, want))
	}
	if !nodeRE.MatchString(c.NodeID) {
		report("node-id", c.NodeID, "use 1 to 63 lower-case letters, digits, dots and dashes")
	}
	if c.DataDir == "" {
		report("data-dir", c.DataDir, "name a folder that only this node uses")
	}
	if c.Addr == addrAuto {
		report("addr", c.Addr, "no default route says which address this machine has: give the one IP address at which the other nodes reach it")
		return errors.Join(problems...) // the other addresses follow from it
	}
	// A container's port is published on this address; every address of the
	// machine would go past the host's firewall.
	if ip := net.ParseIP(c.Addr); ip == nil || ip.IsUnspecified() {
		report("addr", c.Addr, "give the one IP address at which the other nodes reach this machine")
	}
	for _, a := range []struct{ flag, value string }{
		{"proxy-addr", c.ProxyAddr}, {"api-addr", c.APIAddr}, {"raft-addr", c.RaftAddr}, {"gossip-addr", c.GossipAddr}, {"metrics-addr", c.MetricsAddr},
	} {
		host, port, err := net.SplitHostPort(a.value)
		if _, perr := net.LookupPort("tcp", port); err != nil || perr != nil {
			report(a.flag, a.value, "write it as IP:PORT")
			continue
		}
		switch ip := net.ParseIP(host); {
		case a.flag == "proxy-addr" && (host == "" || ip != nil):
		case ip == nil || ip.IsUnspecified():
			report(a.flag, a.value, "name one IP address of this machine")
		case ip.IsLoopback():
		case a.flag == "metrics-addr":
			report(a.flag, a.value, "metrics are served on loopback only, for example 127.0.0.1:7483")
		}
	}
	if c.Socket == "" || len(c.Socket) > 100 {
		report("socket", c.Socket, "give a path of at most 100 bytes (a limit of unix sockets)")
	}
	if c.Engine != "docker" && c.Engine != "process" {
		report("engine", c.Engine, `choose "docker" or "process"`)
	}
	if c.Engine == "process" && len(c.ProcessImages) == 0 {
		report("process-image", "", "the process engine needs at least one IMAGE=PATH")
	}
	for _, path := range c.AllowMounts {
		if !filepath.IsAbs(path) || filepath.Clean(path) != path || path == "/" {
			report("allow-mount", path, "name one folder or file by its whole path, for example /srv/pictures")
		}
	}
	if c.Registries != registriesAuto && c.Registries != registriesOff {
		report("registries", c.Registries, `choose "auto" or "off"`)
	}
	if c.Firewall != firewallAuto && c.Firewall != firewallOff {
		report("firewall", c.Firewall, `choose "auto" or "off"`)
	}
	if c.SnapshotTo != "" {
		if err := backup.CheckPlace(c.SnapshotTo); err != nil {
			report("snapshot-to", c.SnapshotTo, "give the absolute path of a folder, or s3://BUCKET?region=REGION")
		}
		if c.SnapshotEvery < minSnapshotEvery {
			report("snapshot-every", c.SnapshotEvery.String(), fmt.Sprintf("choose %s or more", minSnapshotEvery))
		}
		if c.SnapshotKeep < 1 {
			report("snapshot-keep", fmt.Sprint(c.SnapshotKeep), "keep at least 1 file")
		}
	}
	c.validateDNSFailover(report)
	if c.Profile != "lan" && c.Profile != "cloud" && c.Profile != "wan" {
		report("profile", c.Profile, `choose "lan", "cloud" or "wan"`)
	}
	c.Requests.validate(report)
	return errors.Join(problems...)
}
