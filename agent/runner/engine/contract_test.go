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

	"orch/scripts/testkit/testutil"
)

// engineUnderTest is the contract that both engines implement. Callers declare their own
// interfaces.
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
	Exec(ctx context.Context, id string, command []string) (ExecResult, error)
	Attach(ctx context.Context, id string, s Session) (int, error)
	OpenUsage(ctx context.Context, id string) (UsageReader, error)
	CPUTime(ctx context.Context, id string) (time.Duration, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
	Crash(ctx context.Context, id string) error
	Terminate(ctx context.Context, id string) error
	VolumeUsers(ctx context.Context, labels map[string]string, dirs []string) ([]VolumeUser, error)
	Events(ctx context.Context, labels map[string]string) <-chan Event
	Close() error
}

// engineFixture is an engine under test, with ways to change its containers externally.
type engineFixture struct {
	engineUnderTest
	image           string
	programPath     string // path of the test service's executable inside its containers
	PauseExternally func(t *testing.T, c Container)
	killExternally  func(t *testing.T, c Container) // sends SIGKILL, bypassing the engine
	createOnly      func(t *testing.T, s Spec)      // leaves s in state created
}

// runContract runs the tests that every engine must pass.
func runContract(t *testing.T, b engineFixture) {
	cases := []struct {
		name string
		run  func(t *testing.T, b engineFixture)
	}{
		{"RunThenListThenStop", testRunListStop},
		{"RunTwiceAdopts", testRunTwiceAdopts},
		{"ConcurrentRunsStartOne", testConcurrentRunsStartOne},
		{"KillIsImmediateAndIdempotent", testKillIsIdempotent},
		{"KillPaused", testKillPaused},
		{"StopPaused", testStopPaused},
		{"StopWaitsForGraceThenKills", testStopKillsAfterGrace},
		{"ExitAtStart", testExitAtStart},
		{"RunAfterExitRecreates", testRunAfterExit},
		{"LeftoverCreatedIsRecreated", testLeftoverCreated},
		{"PortHeldByContainer", testPortHeldByContainer},
		{"PortHeldByProcess", testPortHeldByProcess},
		{"NoImage", testNoImage},
		{"NameHeldByForeignContainer", testNameHeldByForeignContainer},
		{"InvalidSpecs", testInvalidSpecs},
		{"NotFound", testNotFound},
		{"LogsFollowAndTail", testLogsFollowAndTail},
		{"ExecReturnsResult", testExecReturnsResult},
		{"HungExecIsKilled", testHungExecIsKilled},
		{"AttachStreamsInput", testAttachStreamsInput},
		{"Usage", testUsage},
		{"CPUTime", testCPUTime},
		{"PauseAndResume", testPauseAndResume},
		{"CrashLeavesTheContainer", testCrashLeavesContainer},
		{"LifecycleEvents", testLifecycleEvents},
		{"Volume", testVolume},
		{"VolumeUsers", testVolumeUsers},
		{"RunWaitsForSlot", testRunWaitsForSlot},
		{"StartWhenPortFree", testStartWhenPortFree},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { c.run(t, b) })
	}
}

// spec returns a spec with a name unique to this test and a free port. The container is removed
// when the test ends.
func (f engineFixture) spec(t *testing.T, env ...string) Spec {
	t.Helper()
	name := "orch-engine-" + service.RunID + "-" + strings.ToLower(filepath.Base(t.Name()))
	s := Spec{
		Name: name, Image: f.image, Env: append([]string{"WHO=" + name}, env...),
		Labels: map[string]string{"orch.test": service.RunID, "case": t.Name()},
		HostIP: service.addr, HostPort: testutil.ReservePort(), ContainerPort: 8000,
		MemoryBytes: 64 << 20, NanoCPUs: 1e9, PidsLimit: 64,
	}
	t.Cleanup(func() { f.MustKill(t, s.Name) })
	return s
}

func (f engineFixture) MustKill(t *testing.T, id string) {
	if err := f.Kill(context.WithoutCancel(t.Context()), id); err != nil {
		t.Error(err)
	}
}

// MustStop stops a container. It fails the test instead of waiting for a grace period of an hour.
func (f engineFixture) MustStop(t *testing.T, id string, grace time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := f.Stop(ctx, id, grace); err != nil {
		t.Fatal(err)
	}
}

func (f engineFixture) MustRun(t *testing.T, s Spec) Container {
	t.Helper()
	c, err := f.Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// httpGet uses a new connection, because a keep-alive connection would outlive the container.
func httpGet(addr, path string) (string, error) {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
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
	testutil.WaitFor(t, "a response from "+name+" at "+addr, func() bool {
		body, err := httpGet(addr, "/")
		return err == nil && body == "hello from "+name+"\n"
	})
}

// hostAddr returns the address at which a spec is published.
func hostAddr(s Spec) string { return net.JoinHostPort(s.HostIP, fmt.Sprint(s.HostPort)) }

func (f engineFixture) state(t *testing.T, id string) string {
	t.Helper()
	c, err := f.Inspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return c.State
}

func (f engineFixture) wantRemoved(t *testing.T, id string) {
	t.Helper()
	if c, err := f.Inspect(t.Context(), id); !errors.Is(err, ErrNotFound) {
		t.Fatalf("inspect of a removed container: %+v, %v; want ErrNotFound", c, err)
	}
}
