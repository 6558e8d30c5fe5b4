package engine

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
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
		files := fstest.MapFS{"net/unix": {Data: []byte("header\n")}}
		files["net/"+x.table] = &fstest.MapFile{Data: []byte("header\n" + x.line + "\n")}

		dir := t.TempDir()
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}

		if got, err := hasServerSocket(dir, mounts); got != x.want || err != nil {
			t.Errorf("%s: hasServerSocket = %t, %v, want %t", name, got, err, x.want)
		}
	}
}

func TestSocketsOfAnExitedProcessAreUnknown(t *testing.T) {
	if _, err := hasServerSocket(t.TempDir(), nil); err == nil {
		t.Error("hasServerSocket returned no error, so the container would count as a worker")
	}
}

func FuzzSocketTables(f *testing.F) {
	f.Add("header\n0: 00000000:0050 00000000:0000 0A 0:0 0:0 0 /run/a.sock\n")
	dir := f.TempDir()
	mounts := []container.MountPoint{{Source: dir, Destination: "/run", RW: true}}
	if err := os.Mkdir(filepath.Join(dir, "net"), 0o700); err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, table := range []string{"tcp", "udp", "unix"} {
			if err := os.WriteFile(filepath.Join(dir, "net", table), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		if found, err := hasServerSocket(dir, mounts); found && len(text) < len("\n0 : 0 0A") {
			t.Errorf("hasServerSocket found a server in %q: %v", text, err)
		}
	})
}
