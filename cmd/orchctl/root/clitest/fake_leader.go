package clitest

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"reflect"
	"sync"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/cluster/pki"
	"orch/agent/cluster/snapshot"
	"orch/fsm"
	"orch/fsm/appspec"
)

// FakeLeader is a node with a real state machine and no Raft.
type FakeLeader struct {
	*fsm.Store

	// These are nil. They stand in for the methods that no test calls.
	server.Upgrader
	server.KeyManager
	server.ImageResolver
	Mu            sync.Mutex
	IsLeader      bool
	LeaderName    string
	JoinedWith    string // the token passed to Join
	Key           []byte // the key that encrypts secrets
	ClusterStatus api.Status
	ExecHook      func(api.ExecRequest, api.ExecStreams) int // if set, the programs of the containers
}

func (l *FakeLeader) ProposeHere(ctx context.Context, c fsm.Command) (any, error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if !l.IsLeader {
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
	before := l.View()
	result := l.Apply(index, 1, data)
	if err, refused := result.(error); refused {
		return nil, err
	}

	after := *l.View()
	after.Applied, after.Term = before.Applied, before.Term
	after.Stamp = before.Stamp
	api.RecordChange(ctx, !reflect.DeepEqual(before, &after))
	return result, nil
}

func (l *FakeLeader) CatchUp(context.Context) error { return nil }

func (l *FakeLeader) Propose(ctx context.Context, c fsm.Command) (any, error) {
	return l.ProposeHere(ctx, c)
}

func (l *FakeLeader) CheckSupported(context.Context, fsm.Command) error { return nil }

func (l *FakeLeader) Init(context.Context, string) (api.Admission, error) {
	return api.Admission{ClusterID: "c1", Nodes: []fsm.Node{{ID: "n1", APIAddr: "127.0.0.1:7480"}},
		Token: api.JoinToken{Token: "orch1-x", Addr: "127.0.0.1:7480", Uses: 16, Expires: time.Unix(2e9, 0)}}, nil
}

func (l *FakeLeader) Join(_ context.Context, _, token string) (api.Admission, error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.JoinedWith = token
	return api.Admission{ClusterID: "c1", Nodes: make([]fsm.Node, 2)}, nil
}
func (l *FakeLeader) Leave(context.Context, string) error { return api.ErrNotMember }

func (l *FakeLeader) RemoveNode(ctx context.Context, id string, _ bool, _ string) error {
	_, err := l.Propose(ctx, fsm.RemoveNode{ID: id})
	return err
}

func (l *FakeLeader) Unconfirmed(context.Context) []string { return []string{"n7"} }

func (l *FakeLeader) Image(context.Context, appspec.Spec, string) (api.ResolvedImage, error) {
	return api.ResolvedImage{}, nil
}

func (l *FakeLeader) DrainNode(ctx context.Context, id string, within time.Duration, by string) error {
	_, err := l.Propose(ctx, fsm.DrainNode{ID: id, Deadline: l.View().Stamp + within.Milliseconds(), By: by})
	return err
}

func (l *FakeLeader) Archive(_ context.Context, stale bool) ([]byte, error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if !l.IsLeader && !stale {
		return nil, api.ErrNoLeader
	}
	var b bytes.Buffer
	_, err := snapshot.Write(&b, l.View(), "n1", "v9", time.Unix(1e9, 0))
	return b.Bytes(), err
}

func (l *FakeLeader) Transfer(_ context.Context, to, _ string) error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.LeaderName = to
	return nil
}

func (l *FakeLeader) Status(context.Context) api.Status {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	s, v := l.ClusterStatus, l.View()
	s.ClusterID = v.ClusterID
	s.Leader = l.LeaderName
	s.CommitIndex = v.Applied
	s.Services = api.Services(v, v.Stamp)
	return s
}

func (l *FakeLeader) Report() api.Report {
	return api.Report{Node: "n1", Version: "v9", Level: fsm.NewestLevel, AppliedIndex: l.View().Applied}
}
func (l *FakeLeader) Ready() error { return nil }

func (l *FakeLeader) Logs(_ context.Context, q api.LogQuery, w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s/1 | tail %d\n", q.Service, q.Tail)
	return err
}

func (l *FakeLeader) CrashLogs(_ context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	if q.Service != "acts" {
		return []api.CrashLog{}, nil
	}
	return []api.CrashLog{{Service: "acts", Number: 4, Generation: 2, Node: "n1", Ended: time.Unix(1_700_000_000, 0), How: "exit code 3",
		Text: "a\tb\nlast\n"}}, nil
}

// Seal encrypts secrets with l.Key, as a real node does.
func (l *FakeLeader) Seal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, name, v string) (string, error) {
		if !pki.SealedEnv(v) {
			return pki.SealEnv(l.Key, s.Name, name, v)
		}
		_, err := pki.OpenEnv(l.Key, s.Name, name, v)
		return v, err
	})
}

func (l *FakeLeader) RemoveVoter(context.Context, string) error { return api.ErrNoLeader }

func (l *FakeLeader) Probe(context.Context, api.RowRef) (v api.ProbeResult, err error) { return v, nil }
func (l *FakeLeader) LeaderView(context.Context) (*fsm.State, error)                   { return l.View(), nil }

// Exec prints its arguments and input, and exits with code 7.
func (l *FakeLeader) Exec(_ context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	l.Mu.Lock()
	exec := l.ExecHook
	l.Mu.Unlock()
	if exec != nil {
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
func (l *FakeLeader) Suspect(api.RowRef) {}

func (l *FakeLeader) Backend() server.Backend {
	return server.Backend{
		State: l, Proposer: l, Upgrader: l, Joiner: l, Nodes: l, Quorum: l,
		Status: l, Logs: l, Executor: l, Snapshots: l, Prober: l, Keys: l, Unsealer: l, ImageResolver: l,
	}
}

// Unseal lets the node compare the database URLs of a preview with those of its parent.
func (l *FakeLeader) Unseal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, name, value string) (string, error) {
		if !pki.SealedEnv(value) {
			return value, nil
		}
		return pki.OpenEnv(l.Key, s.Name, name, value)
	})
}

// ServeFakeLeader changes to a new directory and serves a FakeLeader's API on a socket in it, which
// $ORCH_ADDR points to.
func ServeFakeLeader(t *testing.T) *FakeLeader {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "run/node1/orchd.sock")
	l := &FakeLeader{Store: fsm.NewStore(), IsLeader: true, LeaderName: "n1", ClusterStatus: api.Status{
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
		srv := server.New(l.Backend(), slog.New(slog.DiscardHandler), server.WithIdentify(IdentifyAsAdmin))
		done <- srv.Run(ctx, socket)
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

// IdentifyAsAdmin treats every client of the socket as an admin, as a real node does.
func IdentifyAsAdmin(*http.Request) api.Identity {
	return api.Identity{Name: "operator", Role: fsm.RoleAdmin}
}

func SetLevelTo(t *testing.T, l *FakeLeader, level int) {
	t.Helper()
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
}

func NewestOf(l *FakeLeader, service string) fsm.Revision {
	sv, _ := l.View().Service(service)
	return sv.Newest()
}

func Propose(t *testing.T, l *FakeLeader, c fsm.Command) {
	t.Helper()
	if _, err := l.ProposeHere(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// ApplyGood applies a spec of the service db, and ends its rollout.
func ApplyGood(t *testing.T, l *FakeLeader, keys string) {
	t.Helper()
	l.Key = make([]byte, 32)
	WriteTestFile(t, "db.yaml", "name: db\nimage: db\n"+keys+"\n")
	MustRun(t, "apply", "--yes", "-f", "db.yaml")
	Propose(t, l, fsm.EndRollout{Service: "db", Revision: NewestOf(l, "db").Number, Outcome: fsm.Good})
}
