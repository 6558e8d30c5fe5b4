package main

import (
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/cmd/orchaws/aws"
	"orch/scripts/testkit/testutil"
)

// natNetwork sets up the test's network namespace as an instance in a VPC, with one container. The
// secondary address comes first, as when netplan sets it before DHCP has responded.
const natNetwork = `
mount -t tmpfs tmpfs /run
ip netns add vpc
ip netns add container
ip link set lo up
ip link add ens5 type veth peer name wire netns vpc
ip addr add 10.77.0.20/24 dev ens5
ip addr add 10.77.0.10/24 dev ens5
ip link set ens5 up
ip -n vpc addr add 10.77.0.1/24 dev wire
ip -n vpc link set wire up
ip link add docker0 type veth peer name eth0 netns container
ip addr add 172.17.0.1/16 dev docker0
ip link set docker0 up
ip -n container addr add 172.17.0.2/16 dev eth0
ip -n container link set eth0 up
ip -n container route add default via 172.17.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward`

const dockerRule = " POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE"

// serveClientAddress responds to HTTP requests with their source address.
func serveClientAddress(t *testing.T, namespace, address string) {
	t.Helper()
	var listener net.Listener
	listening := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with this goroutine
		ns, err := os.Open(namespace)
		if err == nil {
			defer ns.Close()
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			listener, err = net.Listen("tcp", address)
		}
		listening <- err
	}()
	if err := <-listening; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		io.WriteString(w, host)
	}))
}

func TestContainersLeaveFromThePrimaryAddress(t *testing.T) {
	testutil.SlowTier(t)
	const inNamespace = "ORCH_TEST_NETWORK"
	if os.Getenv(inNamespace) == "" {
		if _, err := exec.LookPath("iptables"); err != nil || os.Geteuid() != 0 {
			testutil.Missing(t, "needs root and iptables")
		}
		cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inNamespace+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	shell := func(script string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "sh", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	expectSource := func(when, namespace, target, want string) {
		t.Helper()
		if got := shell("ip netns exec " + namespace + " curl -sS -m 30 --noproxy '*' http://" + target); got != want {
			t.Errorf("%s: a request from the %s came from %s, want %s", when, namespace, got, want)
		}
	}
	ensure := func() {
		t.Helper()
		if err := ensureNAT(t.Context(), aws.SecondaryAddress{Primary: "10.77.0.10", Private: "10.77.0.20"}); err != nil {
			t.Fatal(err)
		}
	}
	shell(natNetwork + "\niptables -t nat -A" + dockerRule)
	serveClientAddress(t, "/proc/thread-self/ns/net", "10.77.0.10:80")
	serveClientAddress(t, "/run/netns/vpc", "10.77.0.1:80")

	expectSource("without the rules", "container", "10.77.0.1", "10.77.0.20")
	ensure()
	expectSource("with the rules", "container", "10.77.0.1", "10.77.0.10")
	expectSource("to the secondary address", "vpc", "10.77.0.20", "10.77.0.1")

	shell("iptables -t nat -D" + dockerRule + "; iptables -t nat -I" + dockerRule)
	ensure()
	ensure()
	expectSource("after a restart of Docker", "container", "10.77.0.1", "10.77.0.10")
	if rules := shell("iptables -t nat -S"); strings.Count(rules, natComment) != 2 {
		t.Errorf("want one inbound and one outbound rule:\n%s", rules)
	}
}
