package enginetest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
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

func WaitForHello(t *testing.T, addr, name string) {
	t.Helper()
	testutil.WaitFor(t, "a response from "+name+" at "+addr, func() bool {
		body, err := HTTPGet(addr, "/")
		return err == nil && body == "hello from "+name+"\n"
	})
}

// HostAddr returns the address at which a spec is published.
func HostAddr(s engine.Spec) string { return net.JoinHostPort(s.HostIP, fmt.Sprint(s.HostPort)) }
