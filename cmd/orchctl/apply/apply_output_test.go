package apply_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

var updateGolden = flag.Bool("update", false, "rewrite the golden files in testdata")

const everydayFile = `name: shop
services:
  web:
    image: shop-web:%d
    environment: {BANNER: %s, DATABASE_URL: "postgres://shop:s3cret-of-db@db/shop"}
    expose: [8000]
    depends_on: [db]
    x-orch: {hosts: [shop.example], before: [./manage.py, migrate]}
  worker:
    image: shop-worker:1
    depends_on: [db]
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: s3cret-of-db}
    expose: [5432]
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
`

const everydayException = `Traceback (most recent call last):
  File "/app/shop/wsgi.py", line 3, in <module>
    import stripe
ModuleNotFoundError: No module named 'stripe'
`

// TestEverydayOutput keeps what the most frequent applies print, so that a reviewer sees when it grows. After an
// intended change, run: go test ./cmd/orchctl/apply -run TestEverydayOutput -update
func TestEverydayOutput(t *testing.T) {
	testutil.SlowTier(t) // apply waits two seconds before each line of progress
	s := serveEverydayShop(t)
	s.wantGolden("unchanged", "apply --wait 1m")
	s.wantGolden("unchanged_dry_run", "apply --dry-run")

	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(everydayFile, 2, "sale"))
	s.wantGolden("update", "apply --yes --wait 1m",
		rolloutStep{func() { s.beginBefore(2) }, "the before command is running"},
		rolloutStep{func() { s.endBefore(2); s.Start("web", 2, "n2") }, "web/2"},
		rolloutStep{do: func() { s.removeWeb(1); s.finish("web", 2, 2) }})

	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(everydayFile, 3, "sale"))
	crash := func() {
		s.Commit(fsm.Observe{Node: "n1", Service: "web", Number: 3, Generation: s.Row("web", 3).Generation,
			Phase: fsm.Stopped, Reason: "exit code 1"})
	}
	rollBack := func() {
		s.Commit(fsm.RollBack{Service: "web", Left: 3, To: 2, Failed: true, By: "orchd",
			Reason: "web/3 on n1 keeps crashing: exit code 1"})
	}
	s.wantGolden("crash", "apply --yes --wait 1m",
		rolloutStep{func() { s.beginBefore(3) }, "the before command is running"},
		rolloutStep{func() { s.endBefore(3); s.Start("web", 3, "n1") }, "web/3"},
		rolloutStep{crash, "is crashing"},
		rolloutStep{do: rollBack})
}

// rolloutStep changes the cluster between two polls of apply. The next step waits until the output contains until,
// so which lines of progress appear does not depend on timing.
type rolloutStep struct {
	do    func()
	until string
}

// everydayShop is a cluster that runs everydayFile, and the apply that it is serving.
type everydayShop struct {
	*clitest.VolumeCluster
	goldenDir string

	applying sync.Mutex      // guards the fields below
	output   strings.Builder // of both streams
	steps    []rolloutStep   // those that remain
	until    string          // of the last step that ran
	base     uint64          // web's revision before the apply
}

func serveEverydayShop(t *testing.T) *everydayShop {
	t.Helper()
	goldenDir, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	s := &everydayShop{VolumeCluster: clitest.NewVolumeCluster(t), goldenDir: goldenDir}
	s.Mu.Lock()
	s.ClusterStatus.Upgrade.Level, s.Key = fsm.NewestLevel, make([]byte, 32)
	s.Mu.Unlock()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	listDockerVolumes(t, "")
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(everydayFile, 1, "welcome"))
	clitest.MustRun(t, "apply")
	for _, service := range []string{"db", "web", "worker"} {
		s.Commit(fsm.Decide{Service: service, Seen: s.View().Applied, Decision: fsm.Decision{Desired: 1}})
	}
	s.Start("db", 1, "n3")
	s.finish("db", 1, 1)
	s.beginBefore(1)
	s.endBefore(1)
	for _, service := range []string{"web", "worker"} {
		s.Start(service, 1, "n1")
		s.finish(service, 1, 1)
	}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/v1/overview":
			s.advance()
		case "/v1/last-words":
			json.NewEncoder(w).Encode([]api.CrashLog{{Service: "web", Number: 3,
				Generation: s.Row("web", 3).Generation, Ended: time.Now(), Text: everydayException}})
			return true
		}
		return false
	})
	return s
}

func (s *everydayShop) beginBefore(build uint64) {
	s.Commit(fsm.BeginTask{Service: "web", Build: build, Node: "n1"})
}

func (s *everydayShop) endBefore(build uint64) {
	s.Commit(fsm.EndTask{Service: "web", Build: build, Attempt: 1, Node: "n1", Good: true})
}

func (s *everydayShop) finish(service string, number int, revision uint64) {
	s.Commit(fsm.SetStatus{Row: s.Row(service, number).Row(), Status: true},
		fsm.EndRollout{Service: service, Revision: revision, Outcome: fsm.Good})
}

func (s *everydayShop) removeWeb(number int) {
	row := s.Row("web", number)
	s.Commit(fsm.Drain{Row: row.Row(), Reason: "replaced"})
	s.Commit(fsm.Stop{Row: s.Row("web", number).Row()})
	s.Commit(fsm.Observe{Node: row.Node, Service: "web", Number: number, Generation: row.Generation,
		Phase: fsm.Stopped})
	if left, ok := s.View().Container("web", number); ok {
		s.Commit(fsm.Forget{Row: left.Row()})
	}
}

// advance runs the next step if it is due, and reports the pending actions as the leader does.
func (s *everydayShop) advance() {
	s.applying.Lock()
	defer s.applying.Unlock()
	applied := clitest.NewestOf(s.FakeLeader, "web").Number > s.base
	if !applied || len(s.steps) == 0 || !strings.Contains(s.output.String(), s.until) {
		return
	}
	s.steps[0].do()
	s.until, s.steps = s.steps[0].until, s.steps[1:]
	s.Mu.Lock()
	defer s.Mu.Unlock()
	v := s.View()
	s.ClusterStatus.Pending = nil
	for _, p := range control.Upcoming(v, v.Stamp, nil) {
		s.ClusterStatus.Pending = append(s.ClusterStatus.Pending, api.Pending{What: p.What, Reason: p.Reason, Cause: p.Cause})
	}
}

// labeledStream records each line with the name of its stream.
type labeledStream struct {
	shop *everydayShop
	name string
}

func (w labeledStream) Write(p []byte) (int, error) {
	w.shop.applying.Lock()
	defer w.shop.applying.Unlock()
	output := &w.shop.output
	for line := range strings.Lines(string(p)) {
		if output.Len() == 0 || strings.HasSuffix(output.String(), "\n") {
			line = strings.Replace(w.name+": "+line, ": \n", ":\n", 1)
		}
		output.WriteString(line)
	}
	return len(p), nil
}

// wantGolden runs orchctl while the cluster takes the steps, and compares its output with a file in testdata.
func (s *everydayShop) wantGolden(name, line string, steps ...rolloutStep) {
	s.T.Helper()
	s.applying.Lock()
	s.output.Reset()
	s.steps, s.until, s.base = steps, "", clitest.NewestOf(s.FakeLeader, "web").Number
	s.applying.Unlock()
	stdout, stderr := labeledStream{s, "out"}, labeledStream{s, "err"}
	if err := clitest.Execute(s.T.Context(), strings.Fields(line), stdout, stderr); err != nil {
		fmt.Fprintln(stderr, "orchctl:", err)
	}
	got, path := s.output.String(), filepath.Join(s.goldenDir, "apply_"+name+".golden")
	if *updateGolden {
		clitest.WriteTestFile(s.T, path, got)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		s.T.Fatal(err)
	}
	if got != string(want) {
		s.T.Errorf("orchctl %s printed\n%s\nwant %s (-update rewrites it):\n%s", line, got, filepath.Base(path), want)
	}
}
