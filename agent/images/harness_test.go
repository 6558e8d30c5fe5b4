package images

import (
	"bytes"
	"context"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	registryserver "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// imageCluster runs the image code of several nodes on real engines, with one state and no Raft.
type imageCluster struct {
	*fsm.Store
	t *testing.T

	mu    sync.Mutex
	index uint64
	nodes map[string]*imageNode
}

type imageNode struct {
	*Service
	engine   *testutil.Engine
	password atomic.Value // of the user "ann" at every registry; empty for no credentials
}

func newImageCluster(t *testing.T) *imageCluster {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	c := &imageCluster{Store: fsm.NewStore(), t: t, nodes: map[string]*imageNode{}}
	c.commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	return c
}

func (c *imageCluster) Propose(_ context.Context, cmd fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	data, err := fsm.Encode(time.Now().UnixMilli(), cmd)
	if err != nil {
		return nil, err
	}
	err, _ = c.Apply(c.index, 1, data).(error)
	return nil, err
}

func (c *imageCluster) commit(cmd fsm.Command) {
	c.t.Helper()
	if _, err := c.Propose(c.t.Context(), cmd); err != nil {
		c.t.Fatal(err)
	}
}

func (c *imageCluster) node(id string) *imageNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

func (c *imageCluster) Inspect(ctx context.Context, node, key string) (imagestore.LocalImage, error) {
	return c.node(node).Store.Inspect(ctx, key)
}

func (c *imageCluster) Fetch(ctx context.Context, node, key string, skipLayers int) (io.ReadCloser, error) {
	var archive bytes.Buffer
	return io.NopCloser(&archive), c.node(node).Store.Send(ctx, key, skipLayers, &archive)
}

func (c *imageCluster) addNode(id string, kind testutil.EngineKind) *imageNode {
	t := c.t
	n := &imageNode{engine: testutil.EngineForTest(t, kind)}
	d, err := docker.New(n.engine.Host)
	if err == nil {
		err = d.Ping(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	n.password.Store("secret")
	n.Service = &Service{node: id, useRegistries: true, state: c.View, log: slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", id)}
	n.lookups = &sharedLookups{}
	n.credentials = registry.NewKeychain(func(string) (string, string, bool, error) {
		password := n.password.Load().(string)
		return "ann", password, password != "", nil
	})
	cfg := imagestore.Config{
		Node: id, Dir: filepath.Join(t.TempDir(), imageStagingDir), Logger: n.log, Lifetime: t.Context(), Disks: func() []string { return nil },
		Settled: func() bool { return true }, Repository: func() string { return clusterRepository("c1") },
	}
	store := n.useDocker(d, &cfg)
	n.Store = imagestore.New(cfg, c, c, store, n.Service, c)
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	c.commit(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: id, RaftAddr: id}})
	stopped := make(chan error)
	go func() { stopped <- n.Store.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-stopped; err != nil {
			t.Error(err)
		}
		d.Close()
	})
	return n
}

// resolveImage resolves an image name as an apply through that node would.
func (c *imageCluster) resolveImage(n *imageNode, image string) api.ResolvedImage {
	c.t.Helper()
	var m api.ResolvedImage
	testutil.WaitFor(c.t, "the engine and the registry respond in time", func() bool {
		var err error
		if m, err = n.Image(c.t.Context(), appspec.Spec{Name: "shop", Image: image}.WithDefaults(), ""); err != nil {
			c.t.Fatal(err)
		}
		return (m.Image != fsm.Image{} || m.Missing) && !strings.Contains(m.Note, "deadline exceeded")
	})
	return m
}

// apply deploys an image through a node, and waits until that node has it.
func (c *imageCluster) apply(n *imageNode, image string) fsm.Revision {
	c.t.Helper()
	m := c.resolveImage(n, image)
	c.commit(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: image}.WithDefaults(), ImageID: m.ID, Fingerprint: m.Fingerprint, Digest: m.Digest})
	sv, _ := c.View().Service("shop")
	c.waitForCopy(n, sv.Newest())
	return sv.Newest()
}

func (c *imageCluster) waitForCopy(n *imageNode, r fsm.Revision) (copied fsm.ImageCopy) {
	c.t.Helper()
	testutil.WaitFor(c.t, n.node+" has "+r.Spec.Image, func() bool {
		image, _ := c.View().Image(r.ImageKey())
		copied = image.On(n.node)
		return copied.Has
	})
	return copied
}

func (n *imageNode) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := n.engine.Docker(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// load is 'docker load' by a user.
func (n *imageNode) load(t *testing.T, tag string, image v1.Image) {
	t.Helper()
	ref, err := name.NewTag(tag)
	if err != nil {
		t.Fatal(err)
	}
	path := t.TempDir() + "/image.tar"
	if err := tarball.WriteToFile(path, ref, image); err != nil {
		t.Fatal(err)
	}
	n.run(t, "load", "-i", path)
}

// withRandomLayer adds a layer to an image for this machine; nil is the empty image.
func withRandomLayer(t *testing.T, base v1.Image) v1.Image {
	t.Helper()
	layer, err := random.Layer(4096, types.DockerLayer)
	if err == nil && base == nil {
		base, err = mutate.ConfigFile(empty.Image, &v1.ConfigFile{
			OS: testPlatform.OS, Architecture: testPlatform.Architecture, RootFS: v1.RootFS{Type: "layers"}, Config: v1.Config{Cmd: []string{"/none"}},
		})
	}
	if err == nil {
		base, err = mutate.AppendLayers(base, layer)
	}
	if err != nil {
		t.Fatal(err)
	}
	return base
}

// testRegistry is a registry on loopback. With private set it admits only ann:secret.
type testRegistry struct {
	*httptest.Server
	host    string
	private atomic.Bool
}

func startRegistry(t *testing.T) *testRegistry {
	r := &testRegistry{}
	handler := registryserver.New(registryserver.Logger(log.New(io.Discard, "", 0)))
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if _, password, _ := req.BasicAuth(); r.private.Load() && password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusUnauthorized)
			io.WriteString(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`)
			return
		}
		handler.ServeHTTP(w, req)
	}))
	r.host = r.Listener.Addr().String()
	t.Cleanup(r.Close)
	return r
}

// publish uploads an image or an index, and returns its digest.
func (r *testRegistry) publish(t *testing.T, tag string, image interface {
	remote.Taggable
	Digest() (v1.Hash, error)
}) string {
	t.Helper()
	ref, err := name.NewTag(tag)
	if err == nil {
		err = remote.Push(ref, image, remote.WithAuth(&authn.Basic{Username: "ann", Password: "secret"}))
	}
	if err != nil {
		t.Fatal(err)
	}
	digest, err := image.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return digest.String()
}
