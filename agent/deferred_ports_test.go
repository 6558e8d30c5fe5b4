package agent

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/network"
	"orch/fsm"
)

func TestDeferredPortsStayFreeUntilOpened(t *testing.T) {
	nodes := startCluster(t, "n1", "n2")
	other, server := nodes[0], nodes[1]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	occupy := func(addr string) net.Listener {
		t.Helper()
		l, err := net.Listen("tcp", addr)
		must(err)
		t.Cleanup(func() { l.Close() })
		return l
	}
	restart := func() {
		server.stop()
		server.start()
		server.waitFor("it is ready", server.checkReady)
	}
	expectDeferred := func(want bool) {
		t.Helper()
		other.waitForNode("n2", func(n api.NodeInfo) bool { return n.Level > 0 && n.PortsDeferred == want })
		s, err := server.Status(t.Context())
		must(err)
		if slices.ContainsFunc(s.CodedNotes, func(n fsm.CodedNote) bool { return n.Code == "ports-deferred" }) != want {
			t.Fatalf("notes = %q, want one about deferred ports: %t", s.Notes, want)
		}
	}

	server.stop()
	server.cfg.Requests.TLSAddr = server.cfg.Addr + ":8443"
	must(os.WriteFile(filepath.Join(server.cfg.DataDir, datadir.DeferPortsFile), nil, 0o600))
	taken := []net.Listener{occupy(server.cfg.ProxyAddr), occupy(server.cfg.Requests.TLSAddr)}
	restart()
	for _, l := range taken {
		if err := other.OpenPorts(t.Context(), "n2"); err == nil || !strings.Contains(err.Error(), l.Addr().String()) {
			t.Fatalf("OpenPorts = %v, want an error that names %s", err, l.Addr())
		}
		network.ReleasePort(l)
	}

	restart() // as in a reboot, when orchd is faster than the containers
	expectDeferred(true)
	must(other.MayOpenPorts(t.Context(), "n2"))
	network.ReleasePort(occupy(server.cfg.ProxyAddr))

	must(other.OpenPorts(t.Context(), "n2"))
	must(server.OpenPorts(t.Context(), "n2"))
	response, err := (&http.Client{Timeout: testTimeout}).Get("http://" + server.cfg.ProxyAddr)
	must(err)
	response.Body.Close()
	restart()
	expectDeferred(false)
}

func TestReleasedPortIsFreeWhileAChildHasItsSocket(t *testing.T) {
	addr := nextLoopback() + ":8480"
	for range 2 {
		l, err := Default().listenPublic(addr)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := l.(*net.TCPListener).File()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { inherited.Close() })
		network.ReleasePort(l)
	}
}
