package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/agent/api"
	"orch/agent/backup"
	"orch/agent/pki"
	"orch/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeLeader is a node with a real state machine and no Raft.
type fakeLeader struct {
	*fsm.Store

	// These are nil. They stand in for the methods that no test calls.
	api.Upgrader
	api.KeyManager
	api.ImageResolver
	mu       sync.Mutex
	isLeader bool
	name     string
	token    string // the token passed to Join
	key      []byte // the key that encrypts secrets
	status   api.Status
	exec     func(api.ExecRequest, api.ExecStreams) int // if set, the programs of the containers
}

func (l *fakeLeader) ProposeHere(_ context.Context, c fsm.Command) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isLeader {
		return nil, api.ErrNoLeader
	}
	index := l.View().Applied + 1
	if c.Kind() == fsm.KindLockProject || c.Kind() == fsm.KindUnlockProject {
		index-- // tests count the index to see that a command has changed nothing
	}
	data, err := fsm.Encode(int64(index)*1000, c)
	if err != nil {
		return nil, err
	}
	result := l.Apply(index, 1, data)
	if err, refused := result.(error); refused {
		return nil, err
	}
	return result, nil
}

func (l *fakeLeader) CatchUp(context.Context) {}

func (l *fakeLeader) Propose(ctx context.Context, c fsm.Command) (any, error) {
	return l.ProposeHere(ctx, c)
}

func (l *fakeLeader) Understood(context.Context, fsm.Command) error { return nil }

func (l *fakeLeader) Init(context.Context, string) (api.Admission, error) {
	return api.Admission{ClusterID: "c1", Nodes: []fsm.Node{{ID: "n1", APIAddr: "127.0.0.1:7480"}},
		Token: api.JoinToken{Token: "orch1-x", Addr: "127.0.0.1:7480", Uses: 16, Expires: time.Unix(2e9, 0)}}, nil
}

func (l *fakeLeader) Join(_ context.Context, _, token string) (api.Admission, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.token = token
	return api.Admission{ClusterID: "c1", Nodes: make([]fsm.Node, 2)}, nil
}
func (l *fakeLeader) Leave(context.Context, string) error { return api.ErrNotMember }

func (l *fakeLeader) RemoveNode(ctx context.Context, id string, _ bool, _ string) error {
	_, err := l.Propose(ctx, fsm.RemoveNode{ID: id})
	return err
}

func (l *fakeLeader) Unconfirmed(context.Context) []string { return []string{"n7"} }

func (l *fakeLeader) Image(context.Context, fsm.Spec, string) (api.ResolvedImage, error) {
	return api.ResolvedImage{}, nil
}

func (l *fakeLeader) DrainNode(ctx context.Context, id string, within time.Duration, by string) error {
	_, err := l.Propose(ctx, fsm.DrainNode{ID: id, Deadline: l.View().Stamp + within.Milliseconds(), By: by})
	return err
}

func (l *fakeLeader) Archive(_ context.Context, stale bool) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isLeader && !stale {
		return nil, api.ErrNoLeader
	}
	var b bytes.Buffer
	_, err := backup.Write(&b, l.View(), "n1", "v9", time.Unix(1e9, 0))
	return b.Bytes(), err
}

func (l *fakeLeader) Transfer(_ context.Context, to, _ string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.name = to
	return nil
}

func (l *fakeLeader) Status(context.Context) api.Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, v := l.status, l.View()
	s.ClusterID, s.Leader, s.CommitIndex, s.Services = v.ClusterID, l.name, v.Applied, api.Services(v, v.Stamp)
	return s
}

func (l *fakeLeader) Report() api.Report {
	return api.Report{Node: "n1", Version: "v9", AppliedIndex: l.View().Applied}
}
func (l *fakeLeader) Ready() error { return nil }

func (l *fakeLeader) Logs(_ context.Context, q api.LogQuery, w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s/1 | tail %d\n", q.Service, q.Tail)
	return err
}

func (l *fakeLeader) CrashLogs(_ context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	if q.Service != "acts" {
		return []api.CrashLog{}, nil
	}
	return []api.CrashLog{{Service: "acts", Number: 4, Generation: 2, Node: "n1", Ended: time.Unix(1_700_000_000, 0), How: "exit code 3",
		Text: "a\tb\nlast\n"}}, nil
}

// Seal encrypts secrets with l.key, as a real node does.
func (l *fakeLeader) Seal(s fsm.Spec) (fsm.Spec, error) {
	return s.MapSecrets(func(_, name, v string) (string, error) {
		if !pki.SealedEnv(v) {
			return pki.SealEnv(l.key, s.Name, name, v)
		}
		_, err := pki.OpenEnv(l.key, s.Name, name, v)
		return v, err
	})
}

func (l *fakeLeader) TakeVote(context.Context, string) error { return api.ErrNoLeader }

func (l *fakeLeader) Probe(context.Context, api.RowRef) (v api.ProbeResult, err error) { return v, nil }
func (l *fakeLeader) LeaderView(context.Context) (*fsm.State, error)                   { return l.View(), nil }

// Exec prints its arguments and input, and exits with code 7.
func (l *fakeLeader) Exec(_ context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	l.mu.Lock()
	exec := l.exec
	if l.mu.Unlock(); exec != nil {
		return exec(o, streams), nil
	}
	line := ""
	if streams.In != nil {
		line, _ = bufio.NewReader(streams.In).ReadString('\n')
	}
	if o.Own {
		fmt.Fprint(streams.Out, "one-off: ")
	}
	fmt.Fprintf(streams.Out, "%s/%d %q %t %dx%d", o.Service, o.Number, append(o.Command, line), o.Terminal, o.Size.Width, o.Size.Height)
	return 7, nil
}
func (l *fakeLeader) Suspect(api.RowRef) {}

func (l *fakeLeader) backend() api.Backend {
	return api.Backend{
		State: l, Proposer: l, Upgrader: l, Joiner: l, Nodes: l, Quorum: l,
		Status: l, Logs: l, Executor: l, Snapshots: l, Prober: l, Keys: l, Unsealer: l, ImageResolver: l,
	}
}

// serveFakeLeader changes to a new directory and serves a fakeLeader's API on a socket in it, which
// $ORCH_ADDR points to.
func serveFakeLeader(t *testing.T) *fakeLeader {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "run/node1/orchd.sock")
	l := &fakeLeader{Store: fsm.NewStore(), isLeader: true, name: "n1", status: api.Status{
		Term: 3, Quorum: true, TurnMode: "leased",
		Nodes: []api.NodeInfo{{ID: "n1", Addr: "10.0.0.1", ProxyAddr: "10.0.0.1:80", Role: "leader", Status: fsm.NodeAlive,
			AppliedIndex: 4, Version: "v9"}},
		Pending:  []api.Pending{{What: "relaunch acts/1", Reason: "exit code 1", DueInMS: 2500}},
		Impaired: []api.Impairment{{What: "engine", Reason: "no answer", Meaning: "none is started here"}},
	}}
	for _, c := range []fsm.Command{
		fsm.InitCluster{ClusterID: "c1"},
		fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "r", APIAddr: "a"}},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll("run/node1", 0o700); err != nil {
		t.Fatal(err)
	}
	socket, err := net.Listen("unix", "run/node1/orchd.sock")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- api.New(l.backend(), slog.New(slog.DiscardHandler), api.WithIdentify(identifyAsAdmin)).Run(ctx, socket)
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

// identifyAsAdmin treats every client of the socket as an admin, as a real node does.
func identifyAsAdmin(*http.Request) api.Identity {
	return api.Identity{Name: "operator", Role: fsm.RoleAdmin}
}

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := runCLI(t, args...)
	if err != nil {
		t.Fatalf("orchctl %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// TestCommonCommands runs the everyday commands over a real socket.
func TestCommonCommands(t *testing.T) {
	l := serveFakeLeader(t)
	if err := os.WriteFile("acts.yaml", []byte("name: acts\nimage: acts:1\n---\nname: web\nimage: web:1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		want []string
	}{
		{"init", []string{"Created cluster c1", "orchctl join 127.0.0.1:7480"}},
		{"join 127.0.0.1:7480", []string{"Joined cluster c1, which has 2 nodes", "orchctl node ls"}},
		{"ps", []string{"CONTAINER", "no containers", "orchctl apply -f"}},
		{"apply -f acts.yaml", []string{"service acts applied", "service web applied", "orchctl ps"}},
		{"scale acts 5", []string{"service acts is set to 5 replicas"}},
		{"scale acts auto", []string{"service acts is autoscaled"}},
		{"nodes",
			[]string{"NODE   ADDR       PROXY         ROLE     STATUS   APPLIED   VERSION", "n1     10.0.0.1   10.0.0.1:80   leader   alive    4         v9"}},
		{"status",
			[]string{"Cluster   c1", "n1 (term 3, commit index", "IMPAIRED", "engine: no answer", "none is started here", "needs attention", "relaunch acts/1   3s       exit code 1"}},
		{"events", []string{"cluster-created", "service-added     acts", "scale-manual      acts      -      5 containers"}},
		{"events --since 4 -o json", []string{`"kind":"scale-by-hand"`}},
		{"logs acts --tail 7", []string{"acts/1 | tail 7"}},
		{"logs acts --tail 7 -o json", []string{`"number":1`, `"line":"tail 7"`}},
		{"logs acts --previous", []string{"acts/4 | a\tb\nacts/4 | last\n", "acts/4 generation 2 exited on n1", "exit code 3"}},
		{"logs acts --previous -o json", []string{`"how": "exit code 3"`}},
		{"logs web --previous", []string{"no node has a crash log for web"}},
		{"transfer n2", []string{"the leader is now n2"}},
		{"delete web", []string{"service web is draining"}},
		{"version", []string{"orchctl ", "orchd v9 (node n1)"}},
		{"version -o json", []string{`"orchd": "v9"`}},
		{"completion bash", []string{"__start_orchctl"}},
	} {
		out := mustRun(t, strings.Fields(c.args)...)
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("orchctl %s: no %q in\n%s", c.args, want, out)
			}
		}
	}
	v := l.View()
	if _, ok := v.Service("web"); ok || len(v.Services) != 1 || v.Services[0].Manual != 0 || v.Services[0].Spec.Scale.Max != 10 {
		t.Errorf("services = %+v, want only acts, with autoscaling", v.Services)
	}
	var s api.Status
	if err := json.Unmarshal([]byte(mustRun(t, "status", "-o", "json")), &s); err != nil || s.Leader != "n2" || len(s.Pending) != 1 {
		t.Errorf("status = %+v, %v; want leader n2 and one pending action", s, err)
	}
}

func TestErrorsIncludeAdvice(t *testing.T) {
	serveFakeLeader(t)
	if err := os.WriteFile("wrong.yaml", []byte("name: acts\nimgae: x\nscale: {min: none}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		want []string
	}{
		{"scale acts 3", []string{`"acts"`, "orchctl apply -f"}},
		{"delete acts", []string{`"acts"`, "orchctl ls"}},
		{"logs acts", []string{`"acts"`, "orchctl ls"}},
		{"logs none --previous", []string{`"none"`, "orchctl ls"}},
		{"logs acts --previous -f", []string{"--previous", "cannot be combined with -f"}},
		{"logs acts --since -5m", []string{`--since "-5m"`, "a positive duration (10m"}},
		{"leave", []string{"not in a cluster"}},
		{"apply -f wrong.yaml", []string{`wrong.yaml:2: imgae: unknown key; did you mean "image"?`, `wrong.yaml:3: scale.min: expected an integer, got "none"`}},
		{"--addr localhost ps", []string{"HOST:PORT", "127.0.0.1:7480"}},
	} {
		_, err := runCLI(t, strings.Fields(c.args)...)
		if err == nil {
			t.Errorf("orchctl %s succeeded, want an error", c.args)
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("orchctl %s: no %q in %q", c.args, want, err)
			}
		}
	}
}

// The node gives up on finding a leader and explains that, without waiting for orchctl's timeout.
func TestWriteWithoutLeaderFailsBeforeTimeout(t *testing.T) {
	l := serveFakeLeader(t)
	l.mu.Lock()
	l.isLeader, l.name = false, ""
	l.mu.Unlock()
	_, err := runCLI(t, "scale", "acts", "3", "--timeout", "1h")
	if err == nil || !strings.HasPrefix(err.Error(), "no leader was found") || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("error = %v, want no leader and no change", err)
	}
	if out := mustRun(t, "status"); !strings.Contains(out, "no leader: requests are served") {
		t.Errorf("status:\n%s", out)
	}
}

func TestEveryCommandHasAnExample(t *testing.T) {
	for _, name := range []string{"init", "join", "ps", "nodes", "status", "apply", "history", "rollback", "restart", "drain", "undrain", "delete", "scale", "events", "logs", "transfer", "leave", "remove", "recover", "version"} {
		if out := mustRun(t, name, "--help"); !strings.Contains(out, "Examples:\n  orchctl "+name) {
			t.Errorf("%s --help:\n%s", name, out)
		}
	}
}

func TestFollowingEventsEndsCleanlyOnInterrupt(t *testing.T) {
	l := serveFakeLeader(t)
	ctx, interrupt := context.WithCancel(t.Context())
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() { done <- run(ctx, []string{"events", "-f", "--since", "2"}, w, io.Discard) }()
	if _, err := l.ProposeHere(ctx, fsm.Note{ID: "x", What: "noted", Reason: "later"}); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, 200)
	n, err := r.Read(line)
	if err != nil || !strings.Contains(string(line[:n]), "noted") || !strings.Contains(string(line[:n]), "later") {
		t.Errorf("%q, %v", line[:n], err)
	}
	interrupt()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
