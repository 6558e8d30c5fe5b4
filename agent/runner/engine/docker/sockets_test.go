package docker

import (
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"
)

func TestServerSockets(t *testing.T) {
	source := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(source, "a.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	mounts := []container.MountPoint{
		{Type: mount.TypeBind, Source: source, Destination: "/run/app", RW: true},
		{Type: mount.TypeBind, Source: t.TempDir(), Destination: "/etc/app"},
		{Type: mount.TypeTmpfs, Destination: "/tmp", RW: true},
	}
	inet := func(addr, state string) string { return "0: " + addr + " 00000000:0000 " + state + " 0:0 0:0 0 0 0 1" }
	unix := func(path string) string { return "0000000000000000: 00000002 00000000 00010000 0001 01 4711 " + path }

	for name, x := range map[string]struct {
		table, line string
		want        bool
	}{
		"TCP":                     {"tcp", inet("00000000:0050", "0A"), true},
		"TCP on a high port":      {"tcp6", inet("00000000000000000000000000000000:C350", "0A"), true},
		"TCP on loopback":         {"tcp", inet("0100007F:0050", "0A"), false},
		"Docker's resolver":       {"udp", inet("0B00007F:1234", "07"), false},
		"a TCP client":            {"tcp", inet("020011AC:C350", "01"), false},
		"UDP":                     {"udp", inet("00000000:1FBD", "07"), true},
		"a connected UDP client":  {"udp", inet("020011AC:1FBD", "01"), false},
		"a statsd client":         {"udp", inet("00000000:C350", "07"), false},
		"in a mount":              {"unix", unix("/run/app/sub/my app.sock"), true},
		"through a link":          {"unix", unix("/var/run/app/a.sock"), true},
		"with a relative path":    {"unix", unix("../app/a.sock"), true},
		"outside the mounts":      {"unix", unix("/run/application/supervisor.sock"), false},
		"in a tmpfs":              {"unix", unix("/tmp/pymp/listener"), false},
		"an abstract Unix socket": {"unix", unix("@/run/app/a.sock"), false},
		"a Unix client":           {"unix", "0: 00000003 00000000 00000000 0001 03 4711 /run/app/a.sock", false},
		"a Unix datagram server":  {"unix", "0: 00000002 00000000 00000000 0002 01 4711 /run/app/log", true},
	} {
		n := newFakeNamespace(t)
		n.setTable(x.table, x.line)
		process := n.process(runningContainer("runc", nil))
		process.mounts = mounts

		if got, err := process.hasServerSocket(); got != x.want || err != nil {
			t.Errorf("%s: hasServerSocket = %t, %v, want %t", name, got, err, x.want)
		}
	}
}

func TestSocketsOfAnExitedProcessAreUnknown(t *testing.T) {
	process := mainProcess{sockets: &socketTables{proc: t.TempDir(), pid: 1}}
	if _, err := process.hasServerSocket(); err == nil {
		t.Error("hasServerSocket returned no error, so the container would count as a worker")
	}
}

func TestEmptyTablesOfASandboxAreUnknown(t *testing.T) {
	for runtime, want := range map[string]bool{
		"runc": true, "io.containerd.runc.v2": true, "crun": true, "nvidia": true,
		"runsc": false, "io.containerd.runsc.v1": false, "io.containerd.kata.v2": false, "my-sandbox": false,
	} {
		d := dockerWithProcess(t, newFakeNamespace(t).process(runningContainer(runtime, nil)))
		if listens, known := d.Listens(t.Context(), "app"); listens || known != want {
			t.Errorf("%s: Listens = %t, %t, want false, %t", runtime, listens, known, want)
		}
	}
}

func TestUDPClientsHaveThePortRangeOfTheirContainer(t *testing.T) {
	for name, x := range map[string]struct {
		ephemeral, reserved string
		exposed             nat.Port
		servers, clients    []int
	}{
		"the default":     {servers: []int{53, 32767}, clients: []int{32768, 65535}},
		"a wide range":    {ephemeral: "1024 65000", servers: []int{1023}, clients: []int{1024, 8125, 65000}},
		"a tab":           {ephemeral: "1024\t65000", servers: []int{1023}, clients: []int{1024}},
		"one number":      {ephemeral: "2000", servers: []int{1999}, clients: []int{2000, 40000}},
		"a low range":     {ephemeral: "10000 20000", servers: []int{9999, 20001, 40000}, clients: []int{20000, 50000}},
		"an exposed port": {ephemeral: "1024 65000", exposed: "8125/udp", servers: []int{8125}, clients: []int{8126}},
		"exposed for TCP": {ephemeral: "1024 65000", exposed: "8125/tcp", clients: []int{8125}},
		"reserved ports": {
			ephemeral: "1024 65000", reserved: "5353,8125-8127",
			servers: []int{5353, 8125, 8127}, clients: []int{5354, 8128},
		},
	} {
		c := runningContainer("runc", map[string]string{
			"net.ipv4.ip_local_port_range": x.ephemeral, "net.ipv4.ip_local_reserved_ports": x.reserved,
		})
		c.Config.ExposedPorts = nat.PortSet{x.exposed: {}}
		n := newFakeNamespace(t)

		for _, port := range slices.Concat(x.servers, x.clients) {
			n.setTable("udp", socketLine(any4, port, udpUnconnected))
			want := slices.Contains(x.servers, port)
			if got, err := n.process(c).hasServerSocket(); got != want || err != nil {
				t.Errorf("%s: port %d: hasServerSocket = %t, %v, want %t", name, port, got, err, want)
			}
		}
	}
}
