package docker

import (
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"orch/scripts/testkit/testutil"
)

// runningContainer has this process as its first. Its ID is empty, which every cgroup matches.
func runningContainer(runtime string, sysctls map[string]string) container.InspectResponse {
	return container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{
			State:      &container.State{Pid: os.Getpid()},
			HostConfig: &container.HostConfig{Runtime: runtime, Sysctls: sysctls},
		},
		Config: &container.Config{},
	}
}

// process returns the first process of a container whose sockets are those of n.
func (n fakeNamespace) process(c container.InspectResponse) *mainProcess {
	p := new(Engine).newMainProcess(c)
	p.sockets = n.socketTables
	return p
}

// dockerWithProcess has already inspected the container "app".
func dockerWithProcess(t *testing.T, p *mainProcess) *Engine {
	p.wasVisible, p.expiry = true, time.NewTimer(processCacheTime)
	t.Cleanup(func() { p.expiry.Stop() })

	d := new(Engine)
	d.processes.Store("app", p)
	return d
}

func TestListeningCheckReadsNoTableAndCompletesNoConnection(t *testing.T) {
	for _, host := range []string{"127.0.0.1", ""} { // the second also listens on IPv6
		listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		addr := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(listener.Addr().(*net.TCPAddr).Port))

		process := newFakeNamespace(t).process(runningContainer("runc", nil))
		process.addr = addr.Addr()
		d := dockerWithProcess(t, process)
		testutil.WaitFor(t, "the listener is found without the tables", func() bool {
			return d.ListensOnNetwork(t.Context(), "app", int(addr.Port()))
		})

		client, err := net.Dial("tcp", addr.String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		first, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		if got, want := first.RemoteAddr().String(), client.LocalAddr().String(); got != want {
			t.Errorf("the first connection came from %s, want the client at %s", got, want)
		}
	}
}

func TestListeningCheckNoticesAClosedListenerAtOnce(t *testing.T) {
	addr := netip.MustParseAddrPort(testutil.ReserveAddr())
	port := int(addr.Port())

	n := newFakeNamespace(t)
	n.setTable("tcp", listenerLine(any4, port))
	process := n.process(runningContainer("runc", nil))
	process.addr = addr.Addr()
	d := dockerWithProcess(t, process)

	if !d.ListensOnNetwork(t.Context(), "app", port) {
		t.Error("a listener that does not answer was not found in the tables")
	}

	listener, err := net.Listen("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	if !d.ListensOnNetwork(t.Context(), "app", port) {
		t.Error("a listener that answers was not found")
	}

	listener.Close()
	n.setTable("tcp", listenerLine(loopback4, port)) // which leaves the counters as they were
	if d.ListensOnNetwork(t.Context(), "app", port) || !d.ListensOnLoopback(t.Context(), "app", port) {
		t.Error("a listener that has moved to loopback still counts as reachable")
	}
}

func TestDockerFindsTheListenerOfAContainer(t *testing.T) {
	for name, x := range map[string]struct {
		listen string
		want   listenScope
	}{
		"any":      {":8000", listensOnNetwork},
		"loopback": {"127.0.0.1:8000", listensOnLoopback},
	} {
		t.Run(name, func(t *testing.T) {
			f := dockerFixture(t)
			d := f.Engine.(*Engine)
			c := f.MustRun(t, f.Spec(t, "ACTS_LISTEN="+x.listen))

			process, visible := d.findMainProcess(t.Context(), c.Name)
			if !visible {
				testutil.NotApplicable(t, "the engine's processes are not visible here")
			}
			testutil.WaitFor(t, "it listens", func() bool { return process.sockets.listenScope(8000) == x.want })

			isServer := x.want == listensOnNetwork
			if listens, known := d.Listens(t.Context(), c.Name); listens != isServer || !known {
				t.Errorf("Listens = %t, %t, want %t, true", listens, known, isServer)
			}
			testutil.WaitFor(t, "only a server answers at the container's address", func() bool {
				return answersSYN(netip.AddrPortFrom(process.addr, 8000)) == (isServer && !d.IsRootless())
			})
		})
	}
}

func TestRepeatedChecksDoNotQueryTheEngine(t *testing.T) {
	f := dockerFixture(t)
	c := f.MustRun(t, f.Spec(t))

	forwarder := newSocketForwarder(t)
	forwarder.listen(t, forwarder.forward)
	d := forwarder.client(t)

	process, visible := d.findMainProcess(t.Context(), c.Name)
	if !visible {
		testutil.NotApplicable(t, "the engine's processes are not visible here")
	}
	if _, _, err := process.readUsage(t.Context()); err != nil {
		testutil.NotApplicable(t, "the container's cgroup is not visible here: %v", err)
	}
	forwarder.cut()

	testutil.WaitFor(t, "it listens", func() bool { return d.ListensOnNetwork(t.Context(), c.Name, 8000) })
	if cpu, err := d.CPUTime(t.Context(), c.Name); cpu == 0 || err != nil {
		t.Errorf("CPUTime = %v, %v, want some", cpu, err)
	}
	if command, err := d.HealthCommand(t.Context(), c.Name); command != nil || err != nil {
		t.Errorf("HealthCommand = %q, %v, want none", command, err)
	}
}
