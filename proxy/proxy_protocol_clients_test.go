package proxy

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"orch/scripts/testkit/testutil"
)

// skipUnlessInstalled needs a program that has the name of its Debian package.
func skipUnlessInstalled(t *testing.T, program string) {
	t.Helper()
	testutil.SlowTier(t)
	if _, err := exec.LookPath(program); err != nil {
		testutil.Missing(t, "%s is not installed (apt-get install %[1]s)", program)
	}
}

// expectCurlSeenAs requests both ports from an address, with each HTTP version.
func expectCurlSeenAs(t *testing.T, from, httpAddr, httpsAddr string, flags ...string) {
	t.Helper()
	skipUnlessInstalled(t, "curl")
	for _, c := range []struct{ url, flag, version string }{
		{"http://" + httpAddr, "--http1.1", "1.1"}, {"http://" + httpAddr, "--http2-prior-knowledge", "2"},
		{"https://" + httpsAddr, "--http1.1", "1.1"}, {"https://" + httpsAddr, "--http2", "2"},
	} {
		args := append([]string{"-sSk", "-m", "30", "--noproxy", "*", "--interface", from, "-w", " %{http_version}", c.flag, c.url}, flags...)
		out, err := exec.CommandContext(t.Context(), "curl", args...).CombinedOutput()
		if want := from + " " + c.version; err != nil || string(out) != want {
			t.Errorf("curl %v = %q, %v, want %q", args, out, err, want)
		}
	}
}

func TestProxyProtocolWithCurl(t *testing.T) {
	p := startBalancedProxy(t, Config{})
	expectCurlSeenAs(t, "127.0.0.1", p.http, p.https, "--haproxy-protocol")
	expectCurlSeenAs(t, "127.0.0.1", p.http, p.https)
}

func TestProxyProtocolWithHAProxy(t *testing.T) {
	skipUnlessInstalled(t, "haproxy")
	for _, option := range []string{"send-proxy", "send-proxy-v2", "send-proxy-v2 proxy-v2-options crc32c"} {
		t.Run(option, func(t *testing.T) {
			p := startBalancedProxy(t, Config{})
			front := startHAProxy(t, option, p.http, p.https, p.tcp)
			expectCurlSeenAs(t, "127.0.0.9", front[0], front[1])
			expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.9", front[2], ""), "")
		})
	}
}

// startHAProxy returns an address for each server, from which HAProxy forwards TCP to it.
func startHAProxy(t *testing.T, option string, servers ...string) (addrs []string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", file)
	cmd.Stderr = t.Output()
	config := "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 30s\n timeout client 30s\n timeout server 30s\n"
	for i, server := range servers {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		socket, err := l.File() // inherited, so that clients can connect at once
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()
		cmd.ExtraFiles, addrs = append(cmd.ExtraFiles, socket), append(addrs, l.Addr().String())
		config += fmt.Sprintf("listen port%d\n bind fd@%d\n server orch %s %s\n", i, 3+i, server, option)
	}
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wait() })
	return addrs
}
