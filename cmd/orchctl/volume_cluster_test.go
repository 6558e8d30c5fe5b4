package main

import (
	"bytes"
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
	"orch/agent/volumecopy"
	"orch/agent/volumes"
	"orch/fsm"
)

// volumeCluster runs the API servers of nodes n1 to n3, each with a real volume directory, on one
// shared state. Tests act as the leader's control loops. orchctl connects to n1.
type volumeCluster struct {
	*fakeLeader
	t       *testing.T
	stores  map[string]volumes.Store
	oneOffs atomic.Uint64
	// proposeHook, if set, intercepts the servers' proposals.
	proposeHook atomic.Pointer[func(fsm.Command) error]
	syncing     sync.Mutex
}

func (c *volumeCluster) Propose(ctx context.Context, command fsm.Command) (any, error) {
	if hook := c.proposeHook.Load(); hook != nil {
		return nil, (*hook)(command)
	}
	return c.ProposeHere(ctx, command)
}

func adminOrNode(*http.Request) api.Identity {
	return api.Identity{Name: "operator", Role: fsm.RoleAdmin, Node: "n1"}
}

func newVolumeCluster(t *testing.T) *volumeCluster {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "./n1.sock")
	c := &volumeCluster{fakeLeader: &fakeLeader{Store: fsm.NewStore(), isLeader: true, name: "n1"}, t: t,
		stores: map[string]volumes.Store{}}
	c.commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	peers := map[string]*api.Client{}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.commit(fsm.PutNode{Node: fsm.Node{ID: id, Addr: "10.0.0." + id[1:], RaftAddr: id + ":1", APIAddr: id + ":2"}})
		c.status.Nodes = append(c.status.Nodes, api.NodeInfo{ID: id})
		c.stores[id] = volumes.Store{Dir: t.TempDir(), Node: id}
		peers[id] = api.NewClient("./"+id+".sock", nil)
	}
	for id := range peers {
		socket, err := net.Listen("unix", id+".sock")
		if err != nil {
			t.Fatal(err)
		}
		backend := c.backend()
		access := c.access(id, peers)
		backend.Proposer, backend.Volumes = c, &access
		server := api.New(backend, slog.New(slog.DiscardHandler), api.WithIdentify(adminOrNode))
		running.Go(func() { server.Run(ctx, socket) })
	}
	changes, unsubscribe := c.Subscribe()
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-changes:
				c.syncNodes()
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
	c.syncNodes()
	return c
}

func (c *volumeCluster) access(node string, peers map[string]*api.Client) api.VolumeAccess {
	return api.VolumeAccess{
		Node: node, Store: c.stores[node], Usage: volumecopy.Usage,
		Peer:    func(id string) (*api.Client, error) { return peers[id], nil },
		InUse:   func(context.Context, string) error { return nil },
		OneOffs: func(string) uint64 { return c.oneOffs.Load() },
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

// syncNodes makes each live node reconcile and report its directory, as orchd does.
func (c *volumeCluster) syncNodes() {
	c.syncing.Lock()
	defer c.syncing.Unlock()
	for _, n := range c.View().Nodes {
		if n.Status == fsm.NodeDead {
			continue
		}
		v := c.View()
		if err := c.stores[n.ID].Reconcile(v); err != nil {
			c.t.Errorf("reconcile %s: %v", n.ID, err)
		}
		if report, changed, _ := c.stores[n.ID].Report(v); changed {
			c.ProposeHere(context.Background(), report)
		}
	}
}

func (c *volumeCluster) commit(commands ...fsm.Command) {
	c.t.Helper()
	for _, command := range commands {
		if _, err := c.ProposeHere(c.t.Context(), command); err != nil {
			c.t.Fatalf("%T: %v", command, err)
		}
	}
}

// deploy adds a service whose volumes have that scope.
func (c *volumeCluster) deploy(service, scope string, names ...string) fsm.Spec {
	c.t.Helper()
	spec := fsm.Spec{Name: service, Image: "img:1", Project: "shop", Private: true}
	for _, name := range names {
		spec.Volumes = append(spec.Volumes, fsm.Volume{Name: name, Target: "/" + name, Scope: scope})
	}
	spec = spec.WithDefaults()
	c.commit(fsm.PutService{Spec: spec})
	return spec
}

// start runs a container of a service on a node. It writes the node's name into its volumes.
func (c *volumeCluster) start(service string, number int, node string) {
	c.t.Helper()
	c.commit(fsm.Place{Service: service, Number: number, Node: node, Port: 8000 + int(c.View().Applied)})
	sv, _ := c.View().Service(service)
	if err := c.stores[node].Prepare(c.View(), sv.Spec, number); err != nil {
		c.t.Fatal(err)
	}
	for _, volume := range sv.Spec.Volumes {
		c.writeFile(node, volume.Key(number), "origin", node)
	}
	c.commit(fsm.Observe{Node: node, Service: service, Number: number, Generation: c.row(service, number).Generation, Phase: fsm.Running})
	c.syncNodes()
}

func (c *volumeCluster) row(service string, number int) fsm.Container {
	row, _ := c.View().Container(service, number)
	return row
}

// removeContainers stops and removes the containers of a service, as the leader and the nodes do.
func (c *volumeCluster) removeContainers(service string) {
	c.t.Helper()
	for _, row := range c.View().Rows(service) {
		c.commit(fsm.Drain{Row: row.Row(), Reason: "test"})
		c.commit(fsm.Stop{Row: c.row(service, row.Number).Row()})
		c.commit(fsm.Observe{Node: row.Node, Service: service, Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
		if left, ok := c.View().Container(service, row.Number); ok {
			c.commit(fsm.Forget{Row: left.Row()})
		}
	}
}

func (c *volumeCluster) setStatus(node string, status fsm.NodeStatus) {
	c.t.Helper()
	c.syncing.Lock()
	defer c.syncing.Unlock()
	c.commit(fsm.SetNodeStatus{ID: node, Status: status, Seen: c.View().Applied})
}

func (c *volumeCluster) writeFile(node, key, name, content string) {
	c.t.Helper()
	dir := c.stores[node].Path(key)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// readFile returns the content of a file in a node's volume, or "" if it is missing.
func (c *volumeCluster) readFile(node, key, name string) string {
	content, _ := os.ReadFile(filepath.Join(c.stores[node].Path(key), name))
	return string(content)
}

// waitForState returns once the state satisfies a condition.
func (c *volumeCluster) waitForState(condition func(*fsm.State) bool) {
	changes, unsubscribe := c.Subscribe()
	defer unsubscribe()
	for !condition(c.View()) {
		<-changes
	}
}

// runInBackground runs orchctl while the test acts as the cluster. The returned function waits for its
// result.
func (c *volumeCluster) runInBackground(line string) func() (string, error) {
	var out string
	var err error
	var running sync.WaitGroup
	running.Go(func() { out, err = runCLI(c.t, strings.Fields(line)...) })
	return func() (string, error) {
		running.Wait()
		return out, err
	}
}

// withInput runs orchctl with input as its standard input.
func (c *volumeCluster) withInput(input []byte, line string) (string, error) {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "input")
	if err := os.WriteFile(path, input, 0o600); err != nil {
		c.t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer file.Close()
	defer func(previous *os.File) { os.Stdin = previous }(os.Stdin)
	os.Stdin = file
	return runCLI(c.t, strings.Fields(line)...)
}

func (c *volumeCluster) export(args ...string) []byte {
	c.t.Helper()
	var archive bytes.Buffer
	if err := run(c.t.Context(), append([]string{"volume", "export"}, args...), &archive, io.Discard); err != nil {
		c.t.Fatalf("volume export %v: %v", args, err)
	}
	return archive.Bytes()
}

// wantText compares with runs of spaces collapsed, so that the widths of columns do not matter.
func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), text) {
			t.Errorf("no %q in:\n%s", text, got)
		}
	}
}

func wantOutput(t *testing.T, line string, want ...string) {
	t.Helper()
	wantText(t, mustRun(t, strings.Fields(line)...), want...)
}

func wantError(t *testing.T, err error, want ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error, want one with %q", want)
	}
	wantText(t, err.Error(), want...)
}

func wantRejected(t *testing.T, line string, want ...string) {
	t.Helper()
	_, err := runCLI(t, strings.Fields(line)...)
	wantError(t, err, want...)
}
