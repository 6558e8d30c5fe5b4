package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

func dockerFixture(t *testing.T) enginetest.Fixture {
	return enginetest.Fixture{
		Engine: newTestDocker(t), Image: enginetest.Service.Image, ProgramPath: "/served",
		PauseExternally: func(t *testing.T, c engine.Container) { dockerCLI(t, "pause", c.ID) },
		KillExternally:  func(t *testing.T, c engine.Container) { dockerCLI(t, "kill", c.ID) },
		CreateOnly: func(t *testing.T, s engine.Spec) {
			args := []string{"create", "--name", s.Name}
			for k, v := range s.Labels {
				args = append(args, "--label", k+"="+v)
			}
			dockerCLI(t, append(args, s.Image)...)
		},
	}
}

func TestContract(t *testing.T) {
	t.Run("docker", func(t *testing.T) { enginetest.RunContract(t, dockerFixture(t)) })
}

// dialEngine connects to the engine under test, which DOCKER_HOST may name.
func dialEngine(ctx context.Context) (net.Conn, error) {
	d, err := New("")
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.api().Dialer()(ctx)
}

// socketForwarder forwards connections from a client to the engine, and can cut them.
type socketForwarder struct {
	path string
	mu   sync.Mutex
	l    net.Listener
	open map[net.Conn]struct{}
	wg   sync.WaitGroup
}

func newSocketForwarder(t *testing.T) *socketForwarder {
	t.Helper()
	// Not t.TempDir(): a unix socket's path has at most 108 bytes.
	dir, err := os.MkdirTemp("", "engine")
	if err != nil {
		t.Fatal(err)
	}
	f := &socketForwarder{path: filepath.Join(dir, "docker.sock"), open: map[net.Conn]struct{}{}}
	t.Cleanup(func() {
		f.cut()
		os.RemoveAll(dir)
	})
	return f
}

func (f *socketForwarder) client(t *testing.T) *Engine {
	t.Helper()
	d, err := New("unix://" + f.path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// listen hands connections to serve, or to the real engine when it is nil.
func (f *socketForwarder) listen(t *testing.T, serve func(net.Conn)) {
	t.Helper()
	if serve == nil {
		serve = f.forward
	}
	l, err := net.Listen("unix", f.path)
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	f.l = l
	f.mu.Unlock()
	f.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if f.track(c) {
				f.wg.Go(func() { serve(c) })
			}
		}
	})
}

// track records a connection for cut. After a cut, it closes the connection immediately.
func (f *socketForwarder) track(c net.Conn) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.l == nil {
		c.Close()
		return false
	}
	f.open[c] = struct{}{}
	return true
}

func (f *socketForwarder) forward(c net.Conn) {
	defer c.Close()
	up, err := dialEngine(context.Background())
	if err != nil || !f.track(up) {
		return
	}
	defer up.Close()
	var wg sync.WaitGroup
	wg.Go(func() {
		io.Copy(up, c)
		up.Close()
	})
	io.Copy(c, up)
	c.Close()
	wg.Wait()
}

// cut breaks every connection and refuses new ones.
func (f *socketForwarder) cut() {
	f.mu.Lock()
	if f.l != nil {
		f.l.Close()
		f.l = nil
	}
	for c := range f.open {
		c.Close()
	}
	clear(f.open)
	f.mu.Unlock()
	f.wg.Wait()
}

// Events that occur while the stream is broken are delivered when it is back, after a Resync.
func TestDockerEventsReopen(t *testing.T) {
	b := dockerFixture(t)
	f := newSocketForwarder(t)
	f.listen(t, nil)
	d := f.client(t)
	s := b.Spec(t)
	next := func(events <-chan engine.Event) engine.Event {
		t.Helper()
		select {
		case e := <-events:
			return e
		case <-time.After(time.Minute):
			t.Fatal("no event within a minute")
			return engine.Event{}
		}
	}
	events := d.Events(t.Context(), map[string]string{"case": t.Name()})
	c := b.MustRun(t, s)
	if e := next(events); e.Kind != "start" || e.ID != c.ID {
		t.Fatalf("the first event is %+v", e)
	}
	f.cut()
	dockerCLI(t, "kill", c.ID)
	f.listen(t, nil)
	if e := next(events); e.Kind != engine.Resync {
		t.Fatalf("the first event after the gap is %+v", e)
	}
	for _, kind := range []string{"kill", "die"} {
		e := next(events)
		for e.Kind == engine.Resync { // a busy machine may take two tries to connect again
			e = next(events)
		}
		if e.Kind != kind || e.ID != c.ID {
			t.Fatalf("event %+v; want the %s of the gap", e, kind)
		}
	}
	if err := d.Kill(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	if e := next(events); e.Kind != "destroy" {
		t.Fatalf("event %+v; want destroy, and none twice", e)
	}
}

// An engine that is down must not look like one without containers. Its first response afterwards
// sets an API version that it supports.
func TestDockerRecoversFromOutage(t *testing.T) {
	b := dockerFixture(t)
	f := newSocketForwarder(t)
	d := f.client(t)
	s := b.Spec(t)
	if err := d.Ping(t.Context()); !errors.Is(err, engine.ErrUnavailable) {
		t.Fatalf("ping of no engine: %v; want ErrUnavailable", err)
	}
	_, inspectErr := d.Inspect(t.Context(), "missing")
	_, listErr := d.List(t.Context(), nil)
	_, runErr := d.Run(t.Context(), s)
	_, imageErr := d.HasImage(t.Context(), s.Image)
	for what, err := range map[string]error{
		"inspect": inspectErr, "list": listErr, "run": runErr, "has image": imageErr,
		"kill": d.Kill(t.Context(), "missing"), "stop": d.Stop(t.Context(), "missing", 0),
		"logs": d.Logs(t.Context(), "missing", engine.Output{}, io.Discard),
	} {
		if !errors.Is(err, engine.ErrUnavailable) {
			t.Errorf("%s without an engine: %v; want ErrUnavailable", what, err)
		}
	}
	// The first ping fails, and the next succeeds.
	first := true
	f.listen(t, func(c net.Conn) {
		f.mu.Lock()
		broken := first
		first = false
		f.mu.Unlock()
		if broken {
			c.Close()
			return
		}
		f.forward(c)
	})
	if _, err := d.Run(t.Context(), s); err != nil {
		t.Fatalf("run after the engine came back: %v", err)
	}
	serverVersion := dockerCLI(t, "version", "--format", "{{.Server.APIVersion}}")
	if got := d.api().ClientVersion(); got > serverVersion {
		t.Fatalf("client version = %s, want at most the engine's %s", got, serverVersion)
	}
	f.cut()
	if _, err := d.List(t.Context(), nil); !errors.Is(err, engine.ErrUnavailable) {
		t.Fatalf("list after the engine went down: %v; want ErrUnavailable", err)
	}
}

// The engine accepts connections and never responds.
func TestHungDockerHonorsCallersDeadline(t *testing.T) {
	f := newSocketForwarder(t)
	f.listen(t, func(c net.Conn) { io.Copy(io.Discard, c) })
	d := f.client(t)
	errCaller := fmt.Errorf("the caller's deadline: %w", context.DeadlineExceeded)
	ctx, cancel := context.WithTimeoutCause(t.Context(), 200*time.Millisecond, errCaller)
	defer cancel()
	// If the engine's own timeout had ended the call, errCaller would not be its cause.
	if _, err := d.List(ctx, nil); !errors.Is(err, engine.ErrUnavailable) || !errors.Is(err, errCaller) {
		t.Fatalf("List = %v, want ErrUnavailable caused by the caller's deadline", err)
	}
}

// A container without our labels keeps its name and is not removed.
func TestDockerLeavesForeignContainerAlone(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t)
	id := dockerCLI(t, "create", "--name", s.Name, s.Image)
	if _, err := b.Run(t.Context(), s); !errors.Is(err, engine.ErrNameTaken) {
		t.Fatalf("run with a foreign container's name: %v; want ErrNameTaken", err)
	}
	if got := dockerCLI(t, "inspect", "-f", "{{.Id}} {{.State.Status}}", s.Name); got != id+" created" {
		t.Fatalf("the foreign container is now %s, want it unchanged", got)
	}
}

// Checks the default restrictions of a container.
func TestDockerHardening(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t)
	s.PidsLimit = 0
	c := b.MustRun(t, s)
	for field, want := range map[string]string{
		"{{.HostConfig.RestartPolicy.Name}}":    "no",
		"{{.HostConfig.CapDrop}}":               "[ALL]",
		"{{.HostConfig.SecurityOpt}}":           "[no-new-privileges]",
		"{{.HostConfig.ReadonlyRootfs}}":        "true",
		"{{.HostConfig.Privileged}}":            "false",
		"{{.HostConfig.PidsLimit}}":             "256",
		"{{.HostConfig.Memory}}":                "67108864",
		"{{.HostConfig.NanoCpus}}":              "1000000000",
		"{{json .HostConfig.Tmpfs}}":            `{"/tmp":"` + tmpfsOptions + `"}`,
		"{{json .HostConfig.LogConfig.Config}}": `{"max-file":"2","max-size":"10m"}`,
		"{{json .HostConfig.PortBindings}}":     `{"8000/tcp":[{"HostIp":"` + s.HostIP + `","HostPort":"` + strings.TrimPrefix(enginetest.HostAddr(s), s.HostIP+":") + `"}]}`,
	} {
		if got := dockerCLI(t, "inspect", "-f", field, c.ID); got != want {
			t.Errorf("%s is %s, want %s", field, got, want)
		}
	}
}

// The spec's options apply, and all other restrictions remain.
func TestDockerContainerOptions(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t, "DATA=/run/app")
	s.Entrypoint, s.WorkingDir, s.StopSignal = []string{"/served"}, "/srv", "SIGINT"
	s.Tmpfs, s.Capabilities = []string{"/run/app"}, []string{"CHOWN"}
	c := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/write"); err != nil {
		t.Errorf("write to its tmpfs: %v", err)
	}
	for field, want := range map[string]string{
		"{{.HostConfig.CapDrop}} {{.HostConfig.CapAdd}}": "[ALL] [CHOWN]",
		"{{.HostConfig.ReadonlyRootfs}}":                 "true",
		"{{.Config.Entrypoint}} {{.Config.WorkingDir}}":  "[/served] /srv",
		"{{.Config.StopSignal}}":                         "SIGINT",
	} {
		got := strings.ReplaceAll(dockerCLI(t, "inspect", "-f", field, c.ID), "CAP_", "") // newer engines add this prefix
		if got != want {
			t.Errorf("%s is %s, want %s", field, got, want)
		}
	}
	b.MustKill(t, s.Name)
	s.Env, s.Tmpfs = []string{"WHO=" + s.Name, "DATA=/"}, nil
	b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/write"); err == nil ||
		!strings.Contains(err.Error(), "read-only") {
		t.Errorf("write to its image: %v", err)
	}
	b.MustKill(t, s.Name)
	s.Writable = true
	b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/write"); err != nil {
		t.Errorf("write with a writable root: %v", err)
	}
}

func TestDockerFileIsMountedReadOnly(t *testing.T) {
	b := dockerFixture(t)
	dir := t.TempDir()
	source, got := filepath.Join(dir, "0"), filepath.Join(dir, "got")
	if err := os.WriteFile(source, []byte("a = 1\n"), 0o444); err != nil {
		t.Fatal(err)
	}
	s := b.Spec(t, "DATA=/etc/app")
	s.Mounts = []engine.Mount{{Source: source, Target: "/etc/app/written", ReadOnly: true}}
	c := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/write"); err == nil ||
		!strings.Contains(err.Error(), "read-only") {
		t.Errorf("write to it: %v", err)
	}
	dockerCLI(t, "cp", c.ID+":/etc/app/written", got)
	if text, err := os.ReadFile(got); err != nil || string(text) != "a = 1\n" {
		t.Errorf("the container has %q, %v", text, err)
	}
}

func TestDockerOutOfMemory(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t)
	c := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/grow"); err == nil {
		t.Fatal("a container of 64 MiB took 1 GiB")
	}
	testutil.WaitFor(t, "out of memory", func() bool { // Docker may learn of the OOM kill after the exit
		c, err := b.Inspect(t.Context(), c.ID)
		return err == nil && b.State(t, c.ID) == "exited" && c.Reason == "out of memory" && c.ExitCode == 137
	})
}

// The error also names the cause.
func TestFailedStartLeavesNoContainer(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t)
	s.User = "no-such-user"
	_, err := b.Run(t.Context(), s)
	if err == nil || !strings.Contains(err.Error(), "no-such-user") || errors.Is(err, engine.ErrPortTaken) {
		t.Fatalf("run as an unknown user = %v, want an error that names the user", err)
	}
	b.WantRemoved(t, s.Name)
}

func TestOtherExposedPortsAreReported(t *testing.T) {
	b := dockerFixture(t)
	s := b.Spec(t)
	c := b.MustRun(t, s)
	if c.Exposes != "81" {
		t.Errorf("exposes %q, want 81", c.Exposes)
	}
	found, err := newTestDocker(t).api().ImageInspect(t.Context(), s.Image)
	if got := otherExposedPorts(found, 81); err != nil || got != "" {
		t.Errorf("that port is published, and it exposes %q, %v", got, err)
	}
	if i, err := newTestDocker(t).Image(t.Context(), s.Image); err != nil || i.ID != c.ImageID ||
		i.Fingerprint != c.Fingerprint || i.ID == "" || i.Fingerprint == "" {
		t.Errorf("its image is %+v, %v; it was started from %q, %q", i, err, c.ImageID, c.Fingerprint)
	}
}
