package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/local"
)

// engineUnderTest is what both engines keep; callers declare their own.
type engineUnderTest interface {
	Name() string
	Ping(ctx context.Context) error
	HasImage(ctx context.Context, image string) (bool, error)
	Run(ctx context.Context, s Spec) (Container, error)
	List(ctx context.Context, labels map[string]string) ([]Container, error)
	Inspect(ctx context.Context, id string) (Container, error)
	Kill(ctx context.Context, id string) error
	Stop(ctx context.Context, id string, grace time.Duration) error
	Logs(ctx context.Context, id string, o Output, w io.Writer) error
	Exec(ctx context.Context, id string, command []string) (Ended, error)
	Attach(ctx context.Context, id string, s Session) (int, error)
	Used(ctx context.Context, id string) (time.Duration, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
	Crash(ctx context.Context, id string) error
	Events(ctx context.Context, labels map[string]string) <-chan Event
	Close() error
}

// engineFixture is one engine under test, and what is done to its containers from outside.
type engineFixture struct {
	engineUnderTest
	image          string
	programPath    string // the service's own program, as its containers see it
	pause          func(t *testing.T, c Container)
	killExternally func(t *testing.T, c Container) // SIGKILL, not by the engine
	createOnly     func(t *testing.T, s Spec)      // leaves s in the state created
}

func TestContract(t *testing.T) {
	cases := []struct {
		name string
		run  func(t *testing.T, b engineFixture)
	}{
		{"RunThenListThenStop", testRunListStop},
		{"RunTwiceAdopts", testRunTwiceAdopts},
		{"RunAtOnceStartsOne", testConcurrentRunsStartOne},
		{"KillIsAtOnceAndTwice", testKillIsIdempotent},
		{"KillPaused", testKillPaused},
		{"StopPaused", testStopPaused},
		{"StopWaitsForGraceThenKills", testStopKillsAfterGrace},
		{"ExitAtStart", testExitAtStart},
		{"RunAfterExitMakesAnew", testRunAfterExit},
		{"LeftoverCreatedIsMadeAnew", testLeftoverCreated},
		{"PortOfContainerTaken", testPortHeldByContainer},
		{"PortOfProcessTaken", testPortHeldByProcess},
		{"NoImage", testNoImage},
		{"NameOfStranger", testNameHeldByForeignContainer},
		{"RefusedSpecs", testInvalidSpecs},
		{"NotFound", testNotFound},
		{"LogsFollowAndTail", testLogsFollowAndTail},
		{"CommandEnds", testExecReturnsResult},
		{"CommandThatHangsIsKilled", testHungExecIsKilled},
		{"CommandTalks", testAttachStreamsInput},
		{"Used", testCPUTime},
		{"PauseAndResume", testPauseAndResume},
		{"CrashLeavesTheContainer", testCrashLeavesContainer},
		{"EventsOfALife", testLifecycleEvents},
		{"Volume", testVolume},
		{"RunWaitsForRoom", testRunWaitsForSlot},
		{"HeirOnOnePort", testStartWhenPortFree},
	}
	fixtures := []struct {
		name string
		make func(t *testing.T) engineFixture
	}{{"docker", dockerFixture}, {"process", processFixture}}
	for _, e := range fixtures {
		t.Run(e.name, func(t *testing.T) {
			b := e.make(t)
			for _, c := range cases {
				t.Run(c.name, func(t *testing.T) { c.run(t, b) })
			}
		})
	}
}

// spec of a container of this test alone, with a free port; whatever it becomes is
// removed at the test's end.
func (b engineFixture) spec(t *testing.T, env ...string) Spec {
	t.Helper()
	name := "orch-engine-" + built.run + "-" + strings.ToLower(filepath.Base(t.Name()))
	s := Spec{
		Name: name, Image: b.image, Env: append([]string{"WHO=" + name}, env...),
		Labels: map[string]string{"orch.test": built.run, "case": t.Name()},
		HostIP: built.addr, HostPort: freePort(t), ContainerPort: 8000,
		MemoryBytes: 64 << 20, NanoCPUs: 1e9, PidsLimit: 64,
	}
	t.Cleanup(func() { b.kill(t, s.Name) })
	return s
}

func (b engineFixture) kill(t *testing.T, id string) {
	if err := b.Kill(context.WithoutCancel(t.Context()), id); err != nil {
		t.Error(err)
	}
}

func (b engineFixture) run(t *testing.T, s Spec) Container {
	t.Helper()
	c, err := b.Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func freePort(t *testing.T) int {
	t.Helper()
	l, err := net.Listen("tcp", built.addr+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

// httpGet asks on a connection of its own, as a keep-alive one would outlive the container.
func httpGet(addr, path string) (string, error) {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Get("http://" + addr + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", r.Status, body)
	}
	return string(body), err
}

func waitForHello(t *testing.T, addr, name string) {
	t.Helper()
	local.Until(t, "an answer of "+name+" at "+addr, func() bool {
		body, err := httpGet(addr, "/")
		return err == nil && body == "hello from "+name+"\n"
	})
}

func (s Spec) addr() string { return net.JoinHostPort(s.HostIP, fmt.Sprint(s.HostPort)) }

func (b engineFixture) state(t *testing.T, id string) string {
	t.Helper()
	c, err := b.Inspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return c.State
}

func (b engineFixture) wantRemoved(t *testing.T, id string) {
	t.Helper()
	if c, err := b.Inspect(t.Context(), id); !errors.Is(err, ErrNotFound) {
		t.Fatalf("inspect of a removed container: %+v, %v; want ErrNotFound", c, err)
	}
}
