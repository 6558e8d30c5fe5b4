package imagestore

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"
)

func digestOf(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

func gzipped(b []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	z.Write(b)
	z.Close()
	return out.Bytes()
}

// tarEntry is a file in a test archive.
type tarEntry struct {
	name string
	data []byte
}

func buildArchive(t testing.TB, files ...tarEntry) *bytes.Buffer {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		if err := writeTarFile(w, f.name, int64(len(f.data)), bytes.NewReader(f.data)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &out
}

var (
	lowerLayer, upperLayer = []byte(strings.Repeat("low", 1000)), []byte(strings.Repeat("high", 1000))
	imageConfig            = []byte(`{"architecture":"arm64"}`)
)

// savedImage returns an image as engines up to 24 save it: with opaque file names, the manifest
// last, and some layers compressed.
func savedImage(t testing.TB) *bytes.Buffer {
	return buildArchive(t, tarEntry{"a/layer.tar", gzipped(upperLayer)}, tarEntry{"c0ff.json", imageConfig},
		tarEntry{"b/layer.tar", lowerLayer}, tarEntry{"b/VERSION", []byte("1.0")},
		tarEntry{"manifest.json", []byte(`[{"Config":"c0ff.json","Layers":["b/layer.tar","a/layer.tar"]}]`)})
}

// An image saved by one engine can be sent to another without the layers that the receiver has.
func TestSavedImageIsSentWithoutKnownLayers(t *testing.T) {
	s := newLayerCache(t.TempDir())
	layers := []string{digestOf(lowerLayer), digestOf(upperLayer)}
	entry, fresh, err := s.acquire("1:ab", 10, nil)
	if err != nil || !fresh {
		t.Fatal(fresh, err)
	}
	written := make(chan error)
	var full bytes.Buffer
	go func() { written <- entry.writeArchive(t.Context(), &full, "orch/c1:ab", layers, 0) }() // blocks until the layers arrive
	got, err := Unpack(savedImage(t), entry.dir, layers, entry.addLayer)
	if err != nil || !bytes.Equal(got, imageConfig) {
		t.Fatalf("Unpack = %s, %v; want the configuration", got, err)
	}
	entry.finish(got, nil)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	var thin bytes.Buffer
	if err := entry.writeArchive(t.Context(), &thin, "orch/c1:ab", layers, 1); err != nil {
		t.Fatal(err)
	}
	if names := archiveNames(t, &thin); strings.Contains(names, digestHex(layers[0])) || !strings.Contains(names, digestHex(layers[1])) || !strings.Contains(names, "manifest.json") {
		t.Errorf("archive = %s, want the upper layer and the manifest only", names)
	}
	var twice bytes.Buffer
	if err := entry.writeArchive(t.Context(), &twice, "orch/c1:ab", []string{layers[0], layers[1], layers[0]}, 0); err != nil {
		t.Fatal(err)
	}
	if names := archiveNames(t, &twice); strings.Count(names, digestHex(layers[0])) != 1 {
		t.Errorf("archive = %s, want the duplicate layer once", names)
	}
	again, err := Unpack(&full, t.TempDir(), layers, func(_, file string, _ int64) error { return os.Remove(file) })
	if err != nil || !bytes.Equal(again, imageConfig) {
		t.Errorf("Unpack of the written archive = %s, %v; want the configuration", again, err)
	}
	entry.release()
	s.evictIdle(time.Now().Add(2 * cacheTTL))
	if left, err := os.ReadDir(s.dir); err != nil || len(left) != 0 {
		t.Errorf("leftover files: %v, %v", left, err)
	}
}

func archiveNames(t *testing.T, r io.Reader) string {
	t.Helper()
	var names []string
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return strings.Join(names, " ")
		}
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, h.Name)
	}
}

// Unpack rejects invalid and incomplete archives, and leaves no files behind.
func TestUnpackRejectsInvalidArchives(t *testing.T) {
	layers := []string{digestOf(lowerLayer), digestOf(upperLayer)}
	list := tarEntry{"manifest.json", []byte(`[{"Config":"c.json"}]`)}
	for name, in := range map[string]io.Reader{
		"not an archive": strings.NewReader("hello"),
		"empty":          buildArchive(t),
		"truncated":      io.LimitReader(savedImage(t), 2000),
		"missing layer":  buildArchive(t, tarEntry{"l", lowerLayer}, tarEntry{"c.json", imageConfig}, list),
		"no manifest":    buildArchive(t, tarEntry{"l", lowerLayer}, tarEntry{"h", upperLayer}, tarEntry{"c.json", imageConfig}),
		"no config":      buildArchive(t, tarEntry{"l", lowerLayer}, tarEntry{"h", upperLayer}, list),
		"bad gzip":       buildArchive(t, tarEntry{"l", []byte{0x1f, 0x8b, 1, 2}}, list),
	} {
		dir := t.TempDir()
		got, err := Unpack(in, dir, layers, func(_, file string, _ int64) error { return os.Remove(file) })
		if err == nil {
			t.Errorf("%s: Unpack = %s, want an error", name, got)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
			t.Errorf("%s: leftover files: %v, %v", name, left, err)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(savedImage(f).Bytes())
	f.Add(buildArchive(f, tarEntry{"manifest.json", []byte(`[{"Config":"../x"}]`)}).Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		dir := t.TempDir()
		Unpack(bytes.NewReader(b), dir, []string{digestOf(lowerLayer)}, func(_, file string, _ int64) error { return os.Remove(file) })
		if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
			t.Errorf("leftover files: %v, %v", left, err)
		}
	})
}

// An image that does not fit is rejected before anything is written.
func TestCacheRejectsImageLargerThanDisk(t *testing.T) {
	s := newLayerCache(t.TempDir())
	if _, _, err := s.acquire("1:ab", 1<<60, nil); err == nil || !strings.Contains(err.Error(), "not enough disk space") {
		t.Error(err)
	}
}
