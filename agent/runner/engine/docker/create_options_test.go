package docker

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

func TestContainerOptions(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	s.Hostname, s.Init, s.ShmBytes, s.Ulimits = "db-1", true, 3<<20, map[string]engine.Ulimit{"cpu": {Soft: 500,
		Hard: 600}}
	probe := []string{"sh", "-c", `echo $(uname -n) $(cat /proc/1/comm) $(ulimit -St) $(ulimit -Ht) $(df -k --output=size /dev/shm | tail -1)`}
	const want = "db-1 docker-init 500 600 3072"
	if got, err := d.Exec(t.Context(), b.MustRun(t, s).ID, probe); err != nil || got.Output != want {
		t.Errorf("in a service's container: %q, %v; want %q", got.Output, err, want)
	}
	var out strings.Builder
	s.Name, s.Unpublished, s.Entrypoint, s.Attach = s.Name+"-once", true, probe, &engine.Session{Out: &out, Err: &out}
	if _, err := d.RunOnce(t.Context(), s); err != nil || out.String() != want+"\n" {
		t.Errorf("in a one-off container: %q, %v; want %q", &out, err, want)
	}
}

func TestInitForwardsTheStopSignalToAnotherUser(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	shared := withShell(t, &s)
	s.Init, s.Capabilities = true, []string{"SETUID"}
	s.Entrypoint = []string{"setpriv", "--reuid=1000", "sh", "-c",
		"trap ': > /shared/stopped; exit' TERM; : > /shared/started; sleep 600 & wait"}
	c := b.MustRun(t, s)
	testutil.WaitFor(t, "the program's start", func() bool { return !isMissing(filepath.Join(shared, "started")) })
	mustAll(t, d.Stop(t.Context(), c.ID, time.Minute))
	enginetest.WantEntries(t, shared, "started", "stopped")
}

func TestDefaultInitIsOmittedIfImageHasOne(t *testing.T) {
	optional := engine.Spec{Init: true, InitOptional: true}
	task := optional
	task.Entrypoint = []string{"/migrate"}
	s6 := imageConfig{entrypoint: []string{"/init"}, command: []string{"nginx"}}
	for name, tc := range map[string]struct {
		plan containerPlan
		want bool
	}{
		"plain image":              {containerPlan{Spec: optional, image: imageConfig{entrypoint: []string{"/shop"}, command: []string{"init"}}}, true},
		"s6-overlay":               {containerPlan{Spec: optional, image: s6}, false},
		"systemd":                  {containerPlan{Spec: optional, image: imageConfig{command: []string{"/lib/systemd/systemd"}}}, false},
		"s6-overlay, init: true":   {containerPlan{Spec: engine.Spec{Init: true}, image: s6}, true},
		"s6-overlay, a task in it": {containerPlan{Spec: task, image: s6}, true},
	} {
		if got := tc.plan.runsInit(); got != tc.want {
			t.Errorf("%s: runsInit() = %t, want %t", name, got, tc.want)
		}
	}
}

// withoutDockerInit returns a client for the real engine behind a proxy. The proxy fails the start
// of a container with an init process, as a dockerd without docker-init does.
func withoutDockerInit(t *testing.T, real *Engine) *Engine {
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker" },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return real.api().Dialer()(ctx)
		}},
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if container, starts := strings.CutSuffix(r.URL.Path, "/start"); starts {
			if c, err := real.api().ContainerInspect(r.Context(), filepath.Base(container)); err == nil && c.HostConfig.Init != nil {
				http.Error(w, `exec: "docker-init": executable file not found in $PATH`, http.StatusInternalServerError)
				return
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	server.Config.BaseContext = func(net.Listener) context.Context { return t.Context() } // ends attached connections
	server.Start()
	t.Cleanup(server.Close)
	d, err := New("tcp://" + server.Listener.Addr().String())
	mustAll(t, err)
	t.Cleanup(func() { d.Close() })
	return d
}

func TestEngineWithoutDockerInit(t *testing.T) {
	b := dockerFixture(t)
	d, s := withoutDockerInit(t, newTestDocker(t)), b.Spec(t)
	s.Init = true
	if _, err := d.Run(t.Context(), s); err == nil || !strings.Contains(err.Error(), "init: false") {
		t.Errorf("with init: true: %v, want an error that names init: false", err)
	}
	s.InitOptional = true
	if c, err := d.Run(t.Context(), s); err != nil || c.State != engine.StateRunning {
		t.Errorf("with the default: state %q, %v; want it to run", c.State, err)
	}
	s.Name, s.Unpublished, s.Command, s.Attach = s.Name+"-once", true, []string{"3"}, &engine.Session{Out: io.Discard, Err: io.Discard}
	if code, err := d.RunOnce(t.Context(), s); err != nil || code != 3 {
		t.Errorf("a one-off container with the default: exit code %d, %v; want 3", code, err)
	}
}

func TestFailedCommandNamesTheProcessLimit(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	s.PidsLimit = 32
	c := b.MustRun(t, s)
	got, err := d.Exec(t.Context(), c.ID, []string{"sh", "-c", "while :; do sleep 600 >/dev/null 2>&1 & done"})
	if err != nil || !strings.Contains(got.Output, "of the 32 processes that resources.pids allows") {
		t.Errorf("Exec() = %+v, %v; want the limit named", got, err)
	}
}

func TestFilesAndVolumesAreOwnedByContainerUser(t *testing.T) {
	b := newVolumeFixture(t, "USER app")
	for i, tc := range []struct{ user, secret, withMode, volume string }{
		{"", "1000:2000 400", "1000:2000 640", "1000:2000 755"},
		{"app", "1000:2000 400", "1000:2000 640", "1000:2000 755"},
		{"7:app", "7:2000 400", "7:2000 640", "7:2000 755"},
		{"0", "0:0 444", "0:0 640", "0:0 755"},
	} {
		s, dir := b.rowSpec(t, fmt.Sprint(i), ""), t.TempDir()
		secret, withMode, volume := filepath.Join(dir, "0"), filepath.Join(dir, "1"), filepath.Join(b.dir, fmt.Sprint(i))
		mustAll(t, os.WriteFile(secret, []byte("key"), 0o444), os.WriteFile(withMode, []byte("setting"), 0o444))
		s.User, s.OwnedFiles = tc.user, []engine.OwnedFile{{Path: secret, Mode: 0o400, UnlessRoot: true}, {Path: withMode, Mode: 0o640, UnlessRoot: false}}
		s.Mounts = []engine.Mount{{Source: secret, Target: "/key", ReadOnly: true}, {Source: withMode, Target: "/config", ReadOnly: true},
			{Source: volume, Target: "/new"}}
		b.serve(t, s)
		wantInContainer(t, s, "/key", "key")
		wantInContainer(t, s, "/config", "setting")
		enginetest.WantOwner(t, secret, tc.secret)
		enginetest.WantOwner(t, withMode, tc.withMode)
		enginetest.WantOwner(t, volume, tc.volume)
	}
	s := b.rowSpec(t, "unknown", "")
	s.User = "no-such-user"
	if _, err := b.Run(t.Context(), s); err == nil || !strings.Contains(err.Error(), "use a user that exists") {
		t.Errorf("with a user that the image lacks: %v, want advice", err)
	}
}

// A named user owns a new volume just as a numeric one does, even if another user owns its path in
// the image.
func TestNamedUserOwnsACopiedVolume(t *testing.T) {
	b := newVolumeFixture(t)
	s := b.rowSpec(t, "1", "/etc")
	s.User = "app"
	b.serve(t, s)
	enginetest.WantOwner(t, b.path(), "1000:2000 755")
}
