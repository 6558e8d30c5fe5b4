package nodehealth

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// path is what happens on the way from n1 to n3.
type path int

const (
	works path = iota
	losesLargePackets
	isCut
	rejectsCertificate
)

// world is what surrounds the monitor of n1. n3 has one container.
type world struct {
	t       *testing.T
	monitor *Monitor

	mu              sync.Mutex
	view            *fsm.State
	path            path
	isLost          bool // to gossip
	witnessConnects bool
	acceptsOnce     bool         // the witness's next connection succeeds
	dialError       func() error // of this node's dials to containers
	probes          int          // connections that have reached the container, and were nobody's request
	engineDown      time.Time
	hasBridge       bool
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func read[T any](w *world, value *T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *value
}

func viewWithContainer() *fsm.State {
	v := threeNodes()
	v.Containers = []fsm.Container{
		{Service: "redis", Number: 1, Node: "n3", Port: 8000, Observed: fsm.Running},
	}
	return v
}

func withMonitor(t *testing.T, test func(*world)) {
	forwardingFile := filepath.Join(t.TempDir(), "ip_forward")

	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, view: viewWithContainer(), witnessConnects: true, hasBridge: true}
		w.monitor = NewMonitor(Config{
			Self: "n1", DialPeer: w.dialPeer, Dial: w.dialContainer, ConnectsFrom: w.askWitness,
			ForwardingFile: forwardingFile,

			View:            func() *fsm.State { return read(w, &w.view) },
			IsRunning:       func(node string) bool { return node != "n3" || !read(w, &w.isLost) },
			RowAddr:         func(_ *fsm.State, r fsm.Container) string { return fmt.Sprint(r.Node, ":", r.Port) },
			EngineDown:      func() time.Time { return read(w, &w.engineDown) },
			StopFails:       func() time.Time { return time.Time{} },
			DockerRulesGone: func() time.Time { return time.Time{} },
			NeedsForwarding: func(context.Context) bool { return read(w, &w.hasBridge) },
		})

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { w.monitor.Run(ctx) })
		defer running.Wait()
		defer cancel()

		time.Sleep(time.Minute + time.Millisecond) // an exchange has just ended
		test(w)
	})
}

func (w *world) pathTo(node string) path {
	if node != "n3" {
		return works
	}
	return read(w, &w.path)
}

func (w *world) dialPeer(ctx context.Context, addr, node string) (net.Conn, error) {
	if w.pathTo(node) == isCut {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	httptrace.ContextClientTrace(ctx).ConnectDone("tcp", addr, nil)
	if w.pathTo(node) == rejectsCertificate {
		return nil, errors.New("remote error: tls: bad certificate")
	}

	if w.pathTo(node) == losesLargePackets { // a peer with many stalled handshakes soon ends the oldest
		backoff.Sleep(ctx, time.Second)
		return nil, io.EOF
	}

	client, server := net.Pipe()
	go w.serve(server, node)
	return client, nil
}

// serve responds as a release without the route would.
func (w *world) serve(conn net.Conn, node string) {
	defer conn.Close()

	for requests := bufio.NewReader(conn); ; {
		if _, err := http.ReadRequest(requests); err != nil || w.pathTo(node) == rejectsCertificate {
			return
		}
		if w.pathTo(node) == works {
			io.WriteString(conn, "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\nno")
		}
	}
}

func (w *world) askWitness(_ context.Context, node string, _ fsm.Container) bool {
	if node == "n1" {
		w.t.Error("n1 is its own witness")
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	connects := w.witnessConnects || w.acceptsOnce
	w.acceptsOnce = false
	if connects {
		w.probes++
	}
	return connects
}

func (w *world) dialContainer(_ context.Context, d net.Dialer, _, _ string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	// Only the monitor's own dials have a timeout, within which the kernel tries three times.
	err := w.dialError()
	for retries := 2; d.Timeout != 0 && err != nil && retries > 0; retries-- {
		err = w.dialError()
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}

	if d.Timeout != 0 {
		w.probes++
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func (w *world) failDials(err error) {
	w.change(func() { w.dialError = func() error { return err } })
}

// request dials as the proxy does.
func (w *world) request() { w.monitor.Dial(w.t.Context(), net.Dialer{}, "tcp", "n3:8000") }

func (w *world) faults() string {
	var faults []string
	for _, f := range w.monitor.Faults() {
		faults = append(faults, strings.TrimSpace(string(f.Kind)+" "+f.Peer))
	}
	return strings.Join(faults, ", ")
}

// run calls step each second, and then compares the faults with want. Without any, there may be none meanwhile.
func (w *world) run(d time.Duration, want string, step func()) {
	w.t.Helper()
	wasWell := w.faults() == ""

	for range d / time.Second {
		step()
		time.Sleep(time.Second)

		if got := w.faults(); wasWell && want == "" && got != "" {
			w.t.Fatalf("false alarm: %s", got)
		}
	}

	if got := w.faults(); got != want {
		w.t.Fatalf("faults after %s = %q, want %q", d, got, want)
	}
}

func idle() {}

func TestBrokenLinkIsFoundAndForgotten(t *testing.T) {
	for broken, want := range map[path]string{losesLargePackets: "large-packets n3", isCut: "no-connection n3"} {
		withMonitor(t, func(w *world) {
			w.change(func() { w.path = broken })
			w.run(35*time.Second, want, idle)

			w.change(func() { w.path = works })
			w.run(15*time.Second, "", idle)
		})
	}
}

func TestLinkRaisesNoFalseAlarm(t *testing.T) {
	t.Run("the node is down", func(t *testing.T) {
		withMonitor(t, func(w *world) {
			w.change(func() { w.path, w.isLost = isCut, true })
			w.run(5*time.Minute, "", idle)
		})
	})

	t.Run("it rejects this node", func(t *testing.T) {
		withMonitor(t, func(w *world) {
			w.change(func() { w.path = rejectsCertificate })
			w.run(5*time.Minute, "", idle)
		})
	})

	t.Run("outages are short", func(t *testing.T) {
		withMonitor(t, func(w *world) {
			for range 20 {
				w.change(func() { w.path = isCut })
				w.run(15*time.Second, "", idle)

				w.change(func() { w.path = works })
				w.run(17*time.Second, "", idle)
			}
		})
	})
}

// The kind of a fault depends on what the real dialer reports.
func TestExchangeTellsStalledHandshakeFromRefusal(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	to := endpoint{"n3", listener.Addr().String()}

	checker := linkChecker{dial: func(ctx context.Context, addr, node string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()

		conn.SetReadDeadline(time.Now())
		return nil, tls.Client(conn, &tls.Config{ServerName: node}).HandshakeContext(ctx)
	}}

	var l link
	if checker.check(t.Context(), to, &l); l.fault.kind != api.FaultLargePackets {
		t.Errorf("fault of a stalled handshake = %+v, want large packets", l.fault)
	}

	to.addr = testutil.ReserveAddr()
	if checker.check(t.Context(), to, &l); l.fault.kind != api.FaultNoConnection {
		t.Errorf("fault of a closed port = %+v, want no connection", l.fault)
	}
}

func TestUnreachableContainersAreFoundWithFewConnections(t *testing.T) {
	for _, failure := range []error{os.ErrDeadlineExceeded, syscall.ECONNREFUSED, syscall.EHOSTUNREACH} {
		withMonitor(t, func(w *world) {
			w.failDials(failure)

			w.run(15*time.Second, "containers n3", w.request)
			w.run(time.Hour, "containers n3", w.request)

			w.failDials(nil)
			w.run(2*dialReviewInterval, "", idle)
			w.run(time.Hour, "", w.request)

			if got := read(w, &w.probes); got != examinationRounds+1 {
				t.Errorf("the container got %d probes, want %d", got, examinationRounds+1)
			}
		})
	}
}

// The proxy soon skips such a container, and then tries it only now and then.
func TestFewFailedDialsAreEnough(t *testing.T) {
	withMonitor(t, func(w *world) {
		w.failDials(os.ErrDeadlineExceeded)
		for range minFailedDials {
			w.request()
			time.Sleep(4 * time.Second)
		}

		w.run(dialReviewInterval, "containers n3", idle)
	})
}

func TestOwnContainersAreExaminedWithAnotherNode(t *testing.T) {
	withMonitor(t, func(w *world) {
		v := viewWithContainer()
		v.Containers[0].Node = "n1"
		w.change(func() { w.view = v })
		w.failDials(os.ErrDeadlineExceeded)

		w.run(15*time.Second, "containers n1", func() { w.monitor.Dial(t.Context(), net.Dialer{}, "tcp", "n1:8000") })
	})
}

func TestFaultOutlastsItsContainersForAWhile(t *testing.T) {
	withMonitor(t, func(w *world) {
		w.failDials(os.ErrDeadlineExceeded)
		w.run(30*time.Second, "containers n3", w.request)

		w.change(func() { w.view = threeNodes() })
		w.run(dialMemory-time.Minute, "containers n3", idle)
		w.run(2*time.Minute, "", idle)
	})
}

func TestFailedDialsRaiseNoFalseAlarm(t *testing.T) {
	loss := rand.New(rand.NewPCG(1, 2))

	for name, prepare := range map[string]func(*world){
		"its port is closed or its backlog full": func(w *world) { w.witnessConnects = false },
		"the container is gone":                  func(w *world) { w.view = threeNodes() },
		"the node is down":                       func(w *world) { w.isLost = true },
		"this node lacks descriptors": func(w *world) {
			w.dialError = func() error { return syscall.EMFILE }
		},
		"15% of the packets are lost each way": func(w *world) {
			w.dialError = func() error {
				if loss.Float64() < 1-0.85*0.85 {
					return os.ErrDeadlineExceeded
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMonitor(t, func(w *world) {
				w.failDials(os.ErrDeadlineExceeded)
				w.change(func() { prepare(w) })

				for range 2000 {
					w.request()
					w.run(4*time.Second, "", idle)
				}
			})
		})
	}
}

func TestContainerThatAcceptsForAMomentRaisesNoFalseAlarm(t *testing.T) {
	withMonitor(t, func(w *world) {
		w.failDials(os.ErrDeadlineExceeded)
		w.change(func() { w.witnessConnects = false })

		for range 20 {
			w.change(func() { w.acceptsOnce = true })
			w.run(time.Minute, "", w.request)
		}
	})
}

func TestForwardingMattersOnlyWithABridge(t *testing.T) {
	withMonitor(t, func(w *world) {
		setForwarding := func(value string) {
			if err := os.WriteFile(w.monitor.cfg.ForwardingFile, []byte(value+"\n"), 0o600); err != nil {
				t.Error(err)
			}
		}

		w.change(func() { w.hasBridge = false })
		setForwarding("0")
		w.run(time.Minute, "", idle)

		w.change(func() { w.hasBridge = true })
		w.run(checkInterval, "forwarding", idle)

		setForwarding("1")
		w.run(checkInterval, "", idle)
	})
}

func TestRestartOfEngineIsNoFault(t *testing.T) {
	withMonitor(t, func(w *world) {
		w.change(func() { w.engineDown = time.Now() })

		w.run(10*time.Second, "", idle)
		w.run(10*time.Second, "engine", idle)
	})
}
