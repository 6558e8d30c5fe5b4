package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"orch/scripts/testkit/testutil"
)

func dockerOfKind(t *testing.T, kind testutil.EngineKind) (*Engine, *testutil.Engine) {
	t.Helper()
	e := testutil.EngineForTest(t, kind)
	d, err := New(e.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d, e
}

// imageArchive is the image test:1 with one compressed layer, which holds a file of zeros.
func imageArchive(t *testing.T, file tar.Header) io.Reader {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var files, archive bytes.Buffer
	w := tar.NewWriter(&files)
	must(w.WriteHeader(&file))
	_, err := w.Write(make([]byte, file.Size))
	must(err)
	must(w.Close())
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files.Bytes())), nil })
	must(err)
	built, err := mutate.ConfigFile(empty.Image,
		&v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}})
	must(err)
	built, err = mutate.AppendLayers(built, layer)
	must(err)
	must(tarball.Write(name.MustParseReference("test:1"), built, &archive))
	return &archive
}

func TestContainerdStoreReportsUnpackedSize(t *testing.T) {
	d, _ := dockerOfKind(t, testutil.ContainerdStore)
	const size = 4 << 20
	if err := d.Load(t.Context(), imageArchive(t, tar.Header{Name: "zeros", Size: size})); err != nil {
		t.Fatal(err)
	}
	if found, err := d.Image(t.Context(), "test:1"); err != nil || found.Size < size || found.Size > 2*size {
		t.Errorf("size = %d, %v; want about %d", found.Size, err, size)
	}
}

func TestFailedUnpackIsAnError(t *testing.T) {
	// Docker 28 responds with status 200 and these lines.
	lines := `{"stream":"Loaded image: test:1\n"}{"stream":"Error unpacking image test:1: no space left on device\n"}`
	if err := readProgress(strings.NewReader(lines), func(int64, int64) {}); err == nil || !strings.Contains(err.Error(), "no space left") {
		t.Errorf("readProgress = %v, want the engine's message", err)
	}
	d, _ := dockerOfKind(t, testutil.ContainerdStore)
	if err := d.Load(t.Context(), imageArchive(t, tar.Header{Name: "link", Typeflag: tar.TypeLink, Linkname: "missing"})); err == nil {
		t.Error("a layer with a hard link to a missing file was loaded without an error")
	}
}

func TestImageStoreChangeIsDetected(t *testing.T) {
	d, e := dockerOfKind(t, testutil.ClassicStore)
	ctx, cancel := context.WithCancel(t.Context())
	events := d.Events(ctx, map[string]string{"case": t.Name()})
	defer func() {
		cancel()
		for range events {
		}
	}()
	if err := d.Ping(ctx); err != nil || d.UsesContainerdStore() || len(d.DataDirs()) != 1 {
		t.Fatalf("classic store: %v, containerd store = %t, directories = %q", err, d.UsesContainerdStore(), d.DataDirs())
	}
	if err := e.Restart(ctx, testutil.ContainerdStore); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the new store is noticed", d.UsesContainerdStore)
	if dirs := d.DataDirs(); len(dirs) != 2 {
		t.Errorf("directories = %q, want Docker's and containerd's", dirs)
	}
}

func TestSystemContainerdRoot(t *testing.T) {
	service, managed := &system.ContainerdInfo{Address: "/run/containerd/containerd.sock"}, &system.ContainerdInfo{Address: "/var/run/docker/containerd/containerd.sock"}
	for _, tc := range []struct {
		info         *system.ContainerdInfo
		config, want string
	}{
		{nil, "", "/var/lib/containerd"},
		{service, "#root = \"/x\"\n[plugins.a]\nroot = \"/y\"\n", "/var/lib/containerd"},
		{service, "version = 2\nroot = '/data/containerd'\n", "/data/containerd"},
		{service, "not TOML", "/var/lib/containerd"},
		{managed, "root = '/data/containerd'\n", ""},
	} {
		file := filepath.Join(t.TempDir(), "config.toml")
		if err := os.WriteFile(file, []byte(tc.config), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := systemContainerdRoot(tc.info, file); got != tc.want {
			t.Errorf("%+v with %q: root = %q, want %q", tc.info, tc.config, got, tc.want)
		}
	}
}

func TestReferencesToRemove(t *testing.T) {
	const ours, pulled, madeUp = "orch/c1:ab", "r.example:5000/shop@sha256:ab", "orch/c1@sha256:ab"
	for engine, tc := range map[string]struct{ tags, digests, want []string }{
		"classic store":        {[]string{ours}, []string{pulled}, []string{pulled, ours}},
		"containerd store, 26": {[]string{ours}, []string{madeUp, pulled}, []string{pulled, ours}},
		"containerd store, 28": {[]string{pulled, ours}, []string{pulled, madeUp}, []string{pulled, ours}},
		"with a user's tag":    {[]string{"shop:1", pulled, ours}, []string{pulled, madeUp}, []string{ours}},
	} {
		if got := referencesToRemove(ours, image.InspectResponse{RepoTags: tc.tags, RepoDigests: tc.digests}); !slices.Equal(got, tc.want) {
			t.Errorf("%s: %q, want %q", engine, got, tc.want)
		}
	}
}
