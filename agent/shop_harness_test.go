package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// shop is a node with the project shop, whose service web stays.
type shop struct {
	*testNode
	image string
}

func startShop(t *testing.T, image string, configure func(*Config)) *shop {
	ip := nextLoopback()
	s := &shop{startNode(t, "n"+strings.ReplaceAll(ip, ".", "-"), ip, configure), image}
	s.timeout = 3 * time.Minute // for several containers on a busy engine
	t.Cleanup(func() {
		s.stop()
		if _, _, err := Purge(context.Background(), s.cfg); err != nil {
			t.Error(err)
		}
	})
	_, err := s.Init(t.Context())
	s.must(err)
	s.must(s.CreateProject(t.Context(), api.NewProject{Name: "shop", ProjectSettings: fsm.ProjectSettings{
		Previews: fsm.PreviewSettings{Domain: "example.test", Max: 20},
	}}))
	s.must(s.Apply(t.Context(), s.spec("shop", "web", "shop.example.test"), api.ApplyOptions{}))
	s.waitUntilServed("shop.example.test")
	return s
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// spec returns a web server, which is private if it has no host.
func (s *shop) spec(project, name, host string) appspec.Spec {
	spec := appspec.Spec{
		Name: project + "-" + name, Project: project, Image: s.image, Hosts: strings.Fields(host), Private: host == "",
		Separated: appspec.Separated{Services: map[string]string{name: project + "-" + name}},
		Command:   []string{"sh", "-c", "exec busybox httpd -f -p ${LISTEN:-8000} -h $WWW"}, ContainerPort: 8000,
		Env: map[string]string{"WWW": "/"}, Health: appspec.Health{Path: "/index.html"},
		Scale: appspec.Scale{Min: 1, Max: 1}, Resources: appspec.Resources{MemoryMiB: 32},
		Rollout: appspec.Rollout{Steady: appspec.Duration(100 * time.Millisecond)},
		Grace:   appspec.Duration(time.Second),
	}
	if s.cfg.Engine != "docker" {
		spec.Env["WWW"] = filepath.Dir(s.cfg.DataDir)
		s.must(os.WriteFile(filepath.Join(spec.Env["WWW"], "index.html"), nil, 0o644))
	}
	return spec
}

func (s *shop) waitUntilServed(host string) {
	s.t.Helper()
	s.waitFor(host+" is served", func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.cfg.ProxyAddr+"/index.html", nil)
		s.must(err)
		request.Host, request.Close = host, true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", response.Status, body)
		}
		return nil
	})
}

func (s *shop) waitForContainer(service string) {
	s.t.Helper()
	s.waitFor(service+" is healthy", func(ctx context.Context) error {
		rows, err := s.PS(ctx)
		if err == nil && !slices.ContainsFunc(rows, func(r api.Row) bool { return r.Service == service && r.Status }) {
			err = fmt.Errorf("the containers are %+v", rows)
		}
		return err
	})
}

// waitForJob returns the first run of a service's only job, once it has ended.
func (s *shop) waitForJob(service string) (run api.JobRunInfo) {
	s.t.Helper()
	s.waitFor("the job has run", func(ctx context.Context) error {
		jobs, err := s.Jobs(ctx, service)
		if err != nil || len(jobs[0].Runs) == 0 {
			return cmp.Or(err, errors.New("it has not started"))
		}
		run = jobs[0].Runs[0]
		return unless(!run.Status.Active())
	})
	return run
}

// unless turns a condition into a result for waitFor.
func unless(done bool) error {
	if done {
		return nil
	}
	return errors.New("not yet")
}

// run returns the output of a one-off container.
func (s *shop) run(service string, command ...string) string {
	s.t.Helper()
	return s.exec(api.ExecRequest{Service: service, Command: command, Own: true})
}

func (s *shop) exec(request api.ExecRequest) string {
	s.t.Helper()
	var out strings.Builder
	if code, err := s.Exec(s.t.Context(), request, api.ExecStreams{Out: &out, Err: &out}); err != nil || code != 0 {
		s.t.Fatalf("%q in %s: exit code %d, %v: %s", request.Command, request.Service, code, err, &out)
	}
	return strings.TrimSpace(out.String())
}

func busybox(t *testing.T) string {
	path, err := exec.LookPath("busybox")
	if err != nil {
		testutil.Missing(t, "needs the package busybox-static")
	}
	return path
}

func busyboxImage(t *testing.T) string {
	testutil.SlowTier(t)
	if exec.Command("docker", "info").Run() != nil || os.Geteuid() != 0 {
		testutil.Missing(t, "needs root and the package docker.io")
	}
	image := fmt.Sprint("orch-test-busybox:", time.Now().UnixNano())
	script := `mkdir bin && cp "$0" bin && for p in sh echo true wget cat; do ln -s busybox bin/$p; done &&
		: >index.html && chmod 755 . && tar c . | docker import - "$1"`
	build := exec.Command("sh", "-c", script, busybox(t), image)
	build.Dir = t.TempDir()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("import %s: %v: %s", image, err, out)
	}
	t.Cleanup(func() { dockerCLI(t, "rmi", image) })
	return image
}

func dockerCLI(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %q: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}
