package clitest

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/storage/volumecopy"
	"orch/agent/storage/volumedir"
	"orch/fsm"
	"orch/fsm/appspec"
)

// VolumeCluster runs the API servers of nodes n1 to n3, each with a real volume directory, on one
// shared state. Tests act as the leader's control loops. orchctl connects to n1.
type VolumeCluster struct {
	*FakeLeader
	T       *testing.T
	Stores  map[string]volumedir.Store
	OneOffs atomic.Uint64
	// ProposeHook, if set, intercepts the servers' proposals.
	ProposeHook atomic.Pointer[func(fsm.Command) error]
	syncing     sync.Mutex
}

func (c *VolumeCluster) Propose(ctx context.Context, command fsm.Command) (any, error) {
	if hook := c.ProposeHook.Load(); hook != nil {
		return nil, (*hook)(command)
	}
	return c.ProposeHere(ctx, command)
}

func (c *VolumeCluster) Access(node string, peers map[string]*api.Client) api.VolumeAccess {
	return api.VolumeAccess{
		Node: node, Store: c.Stores[node], Usage: volumecopy.Usage,
		Peer:    func(id string) (*api.Client, error) { return peers[id], nil },
		InUse:   func(context.Context, string) error { return nil },
		OneOffs: func(string) uint64 { return c.OneOffs.Load() },
		Export: func(ctx context.Context, w io.Writer, dir string) error {
			_, err := volumecopy.Copier{}.Export(ctx, w, dir)
			return err
		},
		Import: func(ctx context.Context, r io.Reader, dir string, minFree int64) error {
			_, err := volumecopy.Copier{}.Import(ctx, r, dir, minFree)
			return err
		},
	}
}

// SyncNodes makes each live node reconcile and report its directory, as orchd does.
func (c *VolumeCluster) SyncNodes() {
	c.syncing.Lock()
	defer c.syncing.Unlock()
	for _, n := range c.View().Nodes {
		if n.Status == fsm.NodeDead {
			continue
		}
		v := c.View()
		if err := c.Stores[n.ID].Reconcile(v); err != nil {
			c.T.Errorf("reconcile %s: %v", n.ID, err)
		}
		if report, changed, _ := c.Stores[n.ID].Report(v); changed {
			c.ProposeHere(context.Background(), report)
		}
	}
}

func (c *VolumeCluster) Commit(commands ...fsm.Command) {
	c.T.Helper()
	for _, command := range commands {
		if _, err := c.ProposeHere(c.T.Context(), command); err != nil {
			c.T.Fatalf("%T: %v", command, err)
		}
	}
}

// Deploy adds a service whose volumes have that scope.
func (c *VolumeCluster) Deploy(service, scope string, names ...string) appspec.Spec {
	c.T.Helper()
	spec := appspec.Spec{Name: service, Image: "img:1", Project: "shop", Private: true}
	for _, name := range names {
		spec.Volumes = append(spec.Volumes, appspec.Volume{Name: name, Target: "/" + name, Scope: scope})
	}
	spec = spec.WithDefaults()
	c.Commit(fsm.PutService{Spec: spec})
	return spec
}

// Start runs a container of a service on a node. It writes the node's name into its volumes.
func (c *VolumeCluster) Start(service string, number int, node string) {
	c.T.Helper()
	c.Commit(fsm.Place{Service: service, Number: number, Node: node, Port: 8000 + int(c.View().Applied)})
	sv, _ := c.View().Service(service)
	if err := c.Stores[node].Prepare(c.View(), sv.Spec, number); err != nil {
		c.T.Fatal(err)
	}
	for _, volume := range sv.Spec.Volumes {
		c.WriteFile(node, volume.Key(number), "origin", node)
	}
	c.Commit(fsm.Observe{Node: node, Service: service, Number: number, Generation: c.Row(service, number).Generation, Phase: fsm.Running})
	c.SyncNodes()
}

func (c *VolumeCluster) Row(service string, number int) fsm.Container {
	row, _ := c.View().Container(service, number)
	return row
}

// RemoveContainers stops and removes the containers of a service, as the leader and the nodes do.
func (c *VolumeCluster) RemoveContainers(service string) {
	c.T.Helper()
	for _, row := range c.View().Rows(service) {
		c.Commit(fsm.Drain{Row: row.Row(), Reason: "test"})
		c.Commit(fsm.Stop{Row: c.Row(service, row.Number).Row()})
		c.Commit(fsm.Observe{Node: row.Node, Service: service, Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
		if left, ok := c.View().Container(service, row.Number); ok {
			c.Commit(fsm.Forget{Row: left.Row()})
		}
	}
}

func (c *VolumeCluster) SetStatus(node string, status fsm.NodeStatus) {
	c.T.Helper()
	c.syncing.Lock()
	defer c.syncing.Unlock()
	c.Commit(fsm.SetNodeStatus{ID: node, Status: status, Seen: c.View().Applied})
}

func (c *VolumeCluster) WriteFile(node, key, name, content string) {
	c.T.Helper()
	dir := c.Stores[node].Path(key)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		c.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
		c.T.Fatal(err)
	}
}

// ReadFile returns the content of a file in a node's volume, or "" if it is missing.
func (c *VolumeCluster) ReadFile(node, key, name string) string {
	content, _ := os.ReadFile(filepath.Join(c.Stores[node].Path(key), name))
	return string(content)
}

// WaitForState returns once the state satisfies a condition.
func (c *VolumeCluster) WaitForState(condition func(*fsm.State) bool) {
	changes, unsubscribe := c.Subscribe()
	defer unsubscribe()
	for !condition(c.View()) {
		<-changes
	}
}

// RunInBackground runs orchctl while the test acts as the cluster. The returned function waits for its
// result.
func (c *VolumeCluster) RunInBackground(line string) func() (string, error) {
	var out string
	var err error
	var running sync.WaitGroup
	running.Go(func() { out, err = Run(c.T, strings.Fields(line)...) })
	return func() (string, error) {
		running.Wait()
		return out, err
	}
}

// WithInput runs orchctl with input as its standard input.
func (c *VolumeCluster) WithInput(input []byte, line string) (string, error) {
	c.T.Helper()
	path := filepath.Join(c.T.TempDir(), "input")
	if err := os.WriteFile(path, input, 0o600); err != nil {
		c.T.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		c.T.Fatal(err)
	}
	defer file.Close()
	defer func(previous *os.File) { os.Stdin = previous }(os.Stdin)
	os.Stdin = file
	return Run(c.T, strings.Fields(line)...)
}

func adminOrNode(*http.Request) api.Identity {
	return api.Identity{Name: "operator", Role: fsm.RoleAdmin, Node: "n1"}
}

func NewVolumeCluster(t *testing.T) *VolumeCluster {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "./n1.sock")
	c := &VolumeCluster{FakeLeader: &FakeLeader{Store: fsm.NewStore(), IsLeader: true, LeaderName: "n1"}, T: t,
		Stores: map[string]volumedir.Store{}}
	c.Key = make([]byte, 32)
	c.Commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	peers := map[string]*api.Client{}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.Commit(fsm.PutNode{Node: fsm.Node{ID: id, Addr: "10.0.0." + id[1:], RaftAddr: id + ":1", APIAddr: id + ":2"}})
		c.ClusterStatus.Nodes = append(c.ClusterStatus.Nodes, api.NodeInfo{ID: id})
		c.Stores[id] = volumedir.Store{Dir: t.TempDir(), Node: id}
		peers[id] = api.NewClient("./"+id+".sock", nil)
	}
	for id := range peers {
		socket, err := net.Listen("unix", id+".sock")
		if err != nil {
			t.Fatal(err)
		}
		backend := c.Backend()
		access := c.Access(id, peers)
		backend.Proposer, backend.Volumes = c, &access
		srv := server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(adminOrNode))
		running.Go(func() { srv.Run(ctx, socket) })
	}
	changes, unsubscribe := c.Subscribe()
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-changes:
				c.SyncNodes()
			}
		}
	})
	t.Cleanup(func() {
		for _, peer := range peers {
			peer.Close()
		}
		stop()
		running.Wait()
		unsubscribe()
	})
	c.SyncNodes()
	return c
}
