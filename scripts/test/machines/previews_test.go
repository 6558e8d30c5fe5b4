package machines_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const readerPassword = "not-a-secret"

// TestPreviews deploys testdata/reader as a pipeline would, with only ORCH_BUNDLE and port 443. Its
// previews have their own copies of the data, wake after the leader is lost, and leave nothing behind.
func TestPreviews(t *testing.T) {
	deb := testutil.ProofPackage(t)
	s := newScenario(t, deb)
	ci := s.newPipeline()
	ci.run("apply", "--yes", "--wait", "10m")
	s.addCategory("staging.example.com", "staging")
	s.logProgress("staging is deployed")

	first, second := ci.previewUp("pr-1", "--with-data"), ci.previewUp("pr-2", "--with-data")
	s.addCategory(first, "first")
	s.addCategory("staging.example.com", "later")
	s.logProgress("two previews run on copies of its data")

	s.runOn(s.Machines[0], "orchctl project set staging --sleep-after 1m")
	s.waitUntilNone(`docker ps --format '{{.Label "orch.project"}}' | grep staging-pr`)
	if out := ci.run("preview", "ls"); strings.Count(out, "sleeping") != 2 {
		t.Fatalf("want two sleeping previews:\n%s", out)
	}
	s.logProgress("both sleep")

	leader := s.leadAwayFrom("staging-pr-1-data")
	s.must(leader.Kill(s.ctx))
	start := time.Now()
	var requests sync.WaitGroup
	for i := range 50 {
		requests.Go(func() { s.expectCategories(leader.Others()[i%2], first, "All first staging") })
	}
	requests.Wait()
	s.logProgress(fmt.Sprintf("50 requests right after the leader's power cut took %.1f s", time.Since(start).Seconds()))

	s.must(leader.Start(s.ctx))
	s.waitForCluster()
	s.closePorts()
	s.waitFor(func() error { _, err := s.categories(leader, "staging.example.com"); return err })
	s.expectCategories(leader, "staging.example.com", "All later staging")
	s.expectCategories(leader, second, "All staging")

	ci.previewUp("pr-1", "--ttl", "2m")
	ci.previewUp("pr-2", "--ttl", "2m")
	s.waitUntilNone(`{ docker ps -a --format '{{.Names}} {{.Labels}}'; docker network ls; docker volume ls; docker images
find /var/lib/orchd/volumes /var/lib/orchd/logs -maxdepth 3 ! -path '*/.markers/*' # these record the removal
for list in 'project ls' 'preview ls' ls 'volume ls' images 'cert ls'; do orchctl $list -o json || echo staging-pr; done; } | grep staging-pr`)
	s.expectCategories(leader, "staging.example.com", "All later staging")
	s.logProgress("both have expired, and nothing of them is left")
}

// waitUntilNone waits until a command prints nothing on every machine.
func (s *scenario) waitUntilNone(command string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 6*time.Minute)
	defer cancel()
	for _, m := range s.Machines {
		s.must(testcluster.Poll(ctx, 2*time.Second, func() error {
			if out, err := m.Exec(s.ctx, command+" || true"); err != nil || out != "" {
				return cmp.Or(err, fmt.Errorf("%s still has:\n%s", m.Name, out))
			}
			return nil
		}))
	}
}

// volumeNode returns the ID of the node that has a volume.
func (s *scenario) volumeNode(volume string) string {
	s.t.Helper()
	var volumes []struct{ Name, Node string }
	s.must(json.Unmarshal([]byte(s.output(s.Machines[0], "orchctl volume ls -o json")), &volumes))
	i := slices.IndexFunc(volumes, func(v struct{ Name, Node string }) bool { return v.Name == volume })
	if i < 0 {
		s.t.Fatalf("volumes = %v, want %s", volumes, volume)
	}
	return volumes[i].Node
}

// leadAwayFrom makes a machine without a volume the leader, and returns it.
func (s *scenario) leadAwayFrom(volume string) *machines.Machine {
	s.t.Helper()
	leader := s.otherMachine(s.volumeNode(volume))
	s.runOn(leader, "orchctl transfer "+leader.Instance)
	return leader
}

// pipeline runs orchctl outside the machines, as a scoped user.
type pipeline struct {
	*scenario
	orchctl, home, base, bundle string
}

// newPipeline prepares the project staging as its admin would.
func (s *scenario) newPipeline() *pipeline {
	p := &pipeline{scenario: s, orchctl: filepath.Join(s.t.TempDir(), "orchctl"), home: s.t.TempDir(), base: s.Name + "-reader:1"}
	build := exec.CommandContext(s.ctx, "go", "build", "-o", p.orchctl, "orch/cmd/orchctl")
	build.Env, build.Stderr = testutil.StaticBuildEnv(), os.Stderr
	s.must(build.Run())
	s.shell(`cd scripts/test/machines/testdata/reader
docker build -q --network host --build-arg BASE=$(../../postgres-image) -t $0 -f base.Dockerfile .`, p.base)
	s.t.Cleanup(func() { // the images that were built on it, and then itself
		exec.Command("bash", "-c", `docker rmi $(docker images --filter label=orch.test=$0 --format '{{.Repository}}:{{.Tag}}') $0`, p.base).Run()
	})
	s.waitForCluster()
	admin, hosts := s.Machines[0], ""
	for _, m := range s.Machines {
		hosts += " --host " + m.IP
	}
	s.runOn(admin, fmt.Sprintf(`orchctl api public on%s
orchctl project create staging --host staging.example.com --preview-domain preview.example.net --preview-data --preview-auth %s`, hosts, s.hostIP()))
	p.bundle = s.output(admin, "orchctl grant ci --role deploy --project staging --line 2>/dev/null")
	s.closePorts()
	return p
}

// hostIP returns the address from which this test reaches the machines.
func (s *scenario) hostIP() string {
	ip := s.Machines[0].IP
	return ip[:strings.LastIndex(ip, ".")] + ".1"
}

// closePorts leaves this test only the ports 80 and 443.
func (s *scenario) closePorts() {
	for _, m := range s.Machines {
		s.output(m, "iptables -t raw -I PREROUTING -s "+s.hostIP()+" -p tcp --syn -m multiport ! --dports 80,443 -j DROP")
	}
}

func (p *pipeline) run(args ...string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.ctx, p.orchctl, args...)
	var log strings.Builder
	cmd.Dir, cmd.Stderr = "testdata/reader", &log
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + p.home, "ORCH_BUNDLE=" + p.bundle,
		"BASE=" + p.base, "DB_PASSWORD=" + readerPassword, "ADMIN_PASSWORD=" + readerPassword}
	out, err := cmd.Output()
	p.t.Logf("orchctl %s\n%s%s", strings.Join(args, " "), &log, out)
	p.must(err)
	return string(out)
}

// previewUp returns the preview's host.
func (p *pipeline) previewUp(name string, flags ...string) string {
	p.t.Helper()
	var preview struct{ URL string }
	p.must(json.Unmarshal([]byte(p.run(append([]string{"preview", "up", name, "-o", "json"}, flags...)...)), &preview))
	return strings.TrimPrefix(preview.URL, "http://")
}

// callReader sends one request to the categories of Miniflux. It does not retry.
func (s *scenario) callReader(m *machines.Machine, host, method, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(s.ctx, method, "http://"+m.IP+"/v1/categories", strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host, req.Close = host, true
	req.SetBasicAuth("admin", readerPassword)
	resp, err := (&http.Client{Timeout: 3 * time.Minute, Transport: &http.Transport{}}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s through %s: %s: %.300s", method, host, m.Name, resp.Status, data)
	}
	return data, err
}

func (s *scenario) addCategory(host, title string) {
	s.t.Helper()
	_, err := s.callReader(s.Machines[0], host, http.MethodPost, `{"title": "`+title+`"}`)
	s.must(err)
}

// categories returns the sorted titles, separated by spaces.
func (s *scenario) categories(m *machines.Machine, host string) (string, error) {
	data, err := s.callReader(m, host, http.MethodGet, "")
	var list []struct{ Title string }
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	var titles []string
	for _, c := range list {
		titles = append(titles, c.Title)
	}
	slices.Sort(titles)
	return strings.Join(titles, " "), err
}

func (s *scenario) expectCategories(m *machines.Machine, host, want string) {
	s.t.Helper()
	if got, err := s.categories(m, host); err != nil || got != want {
		s.t.Errorf("%s has the categories %q (%v), want %q", host, got, err, want)
	}
}
