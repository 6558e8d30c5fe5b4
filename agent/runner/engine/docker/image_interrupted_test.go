package docker

import (
	"archive/tar"
	"context"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/system"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"orch/scripts/testkit/testutil"
)

const (
	randomLayerSize = 4096
	// randomLayerFile starts the name of the only file in a layer of package random.
	randomLayerFile = "random_file_"
)

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveStallingImage publishes an image of three layers. The top one arrives only after resume was called.
func serveStallingImage(t *testing.T) (image string, resume func()) {
	config := &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}}
	built, err := mutate.ConfigFile(empty.Image, config)
	failOn(t, err)
	var top v1.Hash
	for range 3 {
		layer, err := random.Layer(randomLayerSize, types.DockerLayer)
		failOn(t, err)
		built, err = mutate.AppendLayers(built, layer)
		failOn(t, err)
		top, err = layer.Digest()
		failOn(t, err)
	}
	stalled, resume := context.WithCancel(t.Context())
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, top.Hex) {
			<-stalled.Done()
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	tag, err := name.NewTag(server.Listener.Addr().String() + "/shop:1")
	failOn(t, err)
	failOn(t, remote.Write(tag, built))
	return tag.String(), resume
}

// engineFiles returns the files in an engine's directories whose names start with prefix.
func engineFiles(e *testutil.Engine, prefix string) (paths []string) {
	_ = filepath.WalkDir(e.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && strings.HasPrefix(entry.Name(), prefix) {
			paths = append(paths, path)
		}
		return nil // the engine removes files meanwhile
	})
	return paths
}

// sizesInContainer returns the sizes of the random files that a container of the image sees.
func sizesInContainer(t *testing.T, d *Engine, e *testutil.Engine, image string) (sizes []int64) {
	id, err := e.Docker(t.Context(), "create", image, "/none")
	failOn(t, err)
	defer e.Docker(t.Context(), "rm", id)
	export, err := d.api().ContainerExport(t.Context(), id)
	failOn(t, err)
	defer export.Close()
	for archive := tar.NewReader(export); ; {
		h, err := archive.Next()
		if err == io.EOF {
			return sizes
		}
		failOn(t, err)
		if strings.HasPrefix(h.Name, randomLayerFile) {
			sizes = append(sizes, h.Size)
		}
	}
}

// useCtrOf puts the ctr that comes with an engine first in PATH, as on a machine that has installed it.
func useCtrOf(t *testing.T, kind testutil.EngineKind) {
	dir, err := kind.Programs(t.Context())
	failOn(t, err)
	if dir != "" {
		t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	}
}

// The engine dies with a layer that no image has yet, and the layer's files are lost, as in a power cut.
func TestLayersOfAnInterruptedPullAreNotReused(t *testing.T) {
	kinds := []testutil.EngineKind{testutil.InstalledEngine, testutil.ClassicStore, testutil.ContainerdStore}
	for _, kind := range kinds {
		t.Run("store="+string(kind), func(t *testing.T) {
			ctx := t.Context()
			d, e := dockerOfKind(t, kind)
			image, resume := serveStallingImage(t)
			began := time.Now().Add(-time.Second)
			failOn(t, d.Load(ctx, imageArchive(t, tar.Header{Name: "of-the-user", Size: 1})))

			pulled := make(chan error, 1)
			go func() { pulled <- d.Pull(ctx, image, "", func(int64, int64) {}) }()
			testutil.WaitFor(t, "the second layer is being unpacked", func() bool {
				return len(engineFiles(e, randomLayerFile)) >= 2
			})
			e.Kill()
			<-pulled
			for _, path := range engineFiles(e, randomLayerFile) {
				failOn(t, os.Truncate(path, 0))
			}
			failOn(t, e.Restart(ctx, kind))
			resume()

			useCtrOf(t, kind)
			reported, err := d.api().Info(ctx)
			failOn(t, err)
			if d.UsesContainerdStore() && reported.Containerd == nil { // before Docker 27
				info := &system.ContainerdInfo{Address: e.ContainerdSocket()}
				info.Namespaces.Containers = dockerNamespace
				failOn(t, d.removeTransferLeases(ctx, info, began))
			} else {
				failOn(t, d.DiscardUnusedLayers(ctx, began))
			}

			failOn(t, d.Pull(ctx, image, "", func(int64, int64) {}))
			want := slices.Repeat([]int64{randomLayerSize}, 3)
			if got := sizesInContainer(t, d, e, image); !slices.Equal(got, want) {
				t.Errorf("sizes of the image's files = %v, want %v", got, want)
			}
			if has, err := d.HasImage(ctx, "test:1"); !has || len(engineFiles(e, "of-the-user")) == 0 {
				t.Errorf("an image that arrived meanwhile, or its layer, is gone (%v)", err)
			}
		})
	}
}

func TestContainerdOfAnotherEngineIsNotGuessed(t *testing.T) {
	for _, host := range []string{"unix:///run/user/1000/docker.sock", "tcp://127.0.0.2:2375"} {
		if ctr, err := findContainerd(nil, host); err == nil {
			t.Errorf("containerd of %s = %+v, want an error", host, ctr)
		}
	}
}

const leaseTable = `ID             CREATED AT           LABELS
970170716-43YW 2027-01-01T06:47:00Z containerd.io/gc.expire=2027-01-02T06:47:00Z
120170716-old  2027-01-01T06:46:59Z containerd.io/gc.expire=2027-01-02T06:46:59Z
`

func TestOnlyLeasesOfTheTransferAreRemoved(t *testing.T) {
	began := time.Date(2027, 1, 1, 6, 47, 0, 5e8, time.UTC)
	if got, want := leasesSince(leaseTable, began), []string{"970170716-43YW"}; !slices.Equal(got, want) {
		t.Errorf("leases = %q, want %q", got, want)
	}
}

func FuzzLeasesSince(f *testing.F) {
	f.Add(leaseTable)
	f.Fuzz(func(t *testing.T, table string) {
		for _, id := range leasesSince(table, time.Time{}) {
			if !slices.Contains(strings.Fields(table), id) {
				t.Errorf("lease %q is not a word of the table", id)
			}
		}
	})
}
