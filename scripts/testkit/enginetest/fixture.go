package enginetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

// Engine is the contract that both engines implement. Callers declare their own
// interfaces.
type Engine interface {
	Name() string
	Ping(ctx context.Context) error
	HasImage(ctx context.Context, image string) (bool, error)
	Run(ctx context.Context, s engine.Spec) (engine.Container, error)
	List(ctx context.Context, labels map[string]string) ([]engine.Container, error)
	Inspect(ctx context.Context, id string) (engine.Container, error)
	Kill(ctx context.Context, id string) error
	Stop(ctx context.Context, id string, grace time.Duration) error
	Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error
	Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error)
	Attach(ctx context.Context, id string, s engine.Session) (int, error)
	OpenUsage(ctx context.Context, id string) (engine.UsageReader, error)
	CPUTime(ctx context.Context, id string) (time.Duration, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
	Crash(ctx context.Context, id string) error
	Terminate(ctx context.Context, id string) error
	VolumeUsers(ctx context.Context, labels map[string]string, dirs []string) ([]engine.VolumeUser, error)
	Events(ctx context.Context, labels map[string]string) <-chan engine.Event
	Close() error
}

// Fixture is an engine under test, with ways to change its containers externally.
type Fixture struct {
	Engine
	Image           string
	ProgramPath     string // path of the test service's executable inside its containers
	PauseExternally func(t *testing.T, c engine.Container)
	KillExternally  func(t *testing.T, c engine.Container) // sends SIGKILL, bypassing the engine
	CreateOnly      func(t *testing.T, s engine.Spec)      // leaves s in state created
}

// HTTPGet uses a new connection, because a keep-alive connection would outlive the container.
func HTTPGet(addr, path string) (string, error) {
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

// WaitForHello waits until the test service of that name responds at addr.
func WaitForHello(t *testing.T, addr, name string) {
	t.Helper()
	testutil.WaitFor(t, "a response from "+name+" at "+addr, func() bool {
		body, err := HTTPGet(addr, "/")
		return err == nil && body == "hello from "+name+"\n"
	})
}

// HostAddr returns the address at which a spec is published.
func HostAddr(s engine.Spec) string { return net.JoinHostPort(s.HostIP, fmt.Sprint(s.HostPort)) }

// Spec returns a spec with a name unique to this test and a free port. The container is removed
// when the test ends.
func (f Fixture) Spec(t *testing.T, env ...string) engine.Spec {
	t.Helper()
	name := "orch-engine-" + Service.RunID + "-" + strings.ToLower(filepath.Base(t.Name()))
	s := engine.Spec{
		Name: name, Image: f.Image, Env: append([]string{"WHO=" + name}, env...),
		Labels: map[string]string{"orch.test": Service.RunID, "case": t.Name()},
		HostIP: Service.Addr, HostPort: testutil.ReservePort(), ContainerPort: 8000,
		MemoryBytes: 64 << 20, NanoCPUs: 1e9, PidsLimit: 64,
	}
	t.Cleanup(func() { f.MustKill(t, s.Name) })
	return s
}

// MustKill kills a container, even after the test has ended.
func (f Fixture) MustKill(t *testing.T, id string) {
	if err := f.Kill(context.WithoutCancel(t.Context()), id); err != nil {
		t.Error(err)
	}
}

// MustStop stops a container. It fails the test instead of waiting for a grace period of an hour.
func (f Fixture) MustStop(t *testing.T, id string, grace time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := f.Stop(ctx, id, grace); err != nil {
		t.Fatal(err)
	}
}

// MustRun runs a container, or ends the test.
func (f Fixture) MustRun(t *testing.T, s engine.Spec) engine.Container {
	t.Helper()
	c, err := f.Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// State returns the state of a container.
func (f Fixture) State(t *testing.T, id string) string {
	t.Helper()
	c, err := f.Inspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return c.State
}

// WantRemoved ends the test if the container still exists.
func (f Fixture) WantRemoved(t *testing.T, id string) {
	t.Helper()
	if c, err := f.Inspect(t.Context(), id); !errors.Is(err, engine.ErrNotFound) {
		t.Fatalf("inspect of a removed container: %+v, %v; want ErrNotFound", c, err)
	}
}

// SyncBuffer is a buffer that may be read while it is being written.
type SyncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *SyncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *SyncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
