package imagestore

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// maxMetadataSize is an upper bound on the size of a manifest or configuration in an archive, in
// bytes.
const maxMetadataSize = 4 << 20

func digestHex(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

// Unpack reads an archive saved by an engine and returns the image's configuration. It decompresses
// each layer into a file in dir and passes it to each, which must keep or remove the file. Up to
// engine 24, a layer's file name is not its digest and the manifest comes last, so every file is
// read before its role is known.
func Unpack(r io.Reader, dir string, layers []string, each func(layer, file string, size int64) error) (config []byte, err error) {
	metadata, seen := map[string][]byte{}, map[string]bool{}
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if h.Typeflag != tar.TypeReg {
			continue // a directory, or a link to a duplicate layer
		}

		file, layer, size, err := spoolToFile(in, dir)
		if err != nil {
			return nil, err
		}

		switch {
		case slices.Contains(layers, layer) && !seen[layer]:
			seen[layer] = true
			err = each(layer, file, size)
		case size <= maxMetadataSize:
			metadata[path.Clean(h.Name)], err = os.ReadFile(file)
			fallthrough
		default:
			err = errors.Join(err, os.Remove(file))
		}
		if err != nil {
			return nil, err
		}
	}

	configFile, err := configPath(metadata["manifest.json"])
	if err != nil {
		return nil, err
	}

	switch config = metadata[configFile]; {
	case config == nil && metadata["index.json"] != nil:
		return nil, errors.New("the engine saved only the manifest: " + incompleteAdvice)
	case config == nil:
		return nil, errors.New("the engine saved no image configuration")
	}

	for _, l := range layers {
		if !seen[l] {
			return nil, fmt.Errorf("the engine did not save layer %s", l)
		}
	}

	return config, nil
}

// configPath finds the image's configuration in the manifest.json of an archive.
func configPath(manifest []byte) (string, error) {
	var list []struct{ Config string }
	if err := json.Unmarshal(manifest, &list); err != nil || len(list) != 1 {
		return "", errors.Join(err, fmt.Errorf("expected one image in the saved archive, got %d", len(list)))
	}
	return path.Clean(list[0].Config), nil
}

// spoolToFile decompresses r into a temporary file and returns the digest of its content.
func spoolToFile(r io.Reader, dir string) (file, digest string, size int64, err error) {
	f, err := os.CreateTemp(dir, "part-")
	if err != nil {
		return "", "", 0, err
	}
	h := sha256.New()
	content, done, err := decompress(r)
	if err == nil {
		size, err = io.Copy(io.MultiWriter(f, h), content)
		done()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(f.Name())
	}
	return f.Name(), fmt.Sprintf("sha256:%x", h.Sum(nil)), size, err
}

// decompress detects gzip and zstd. An engine with the containerd store saves layers compressed.
func decompress(r io.Reader) (content io.Reader, done func(), err error) {
	b := bufio.NewReaderSize(r, 64<<10)
	switch magic, _ := b.Peek(4); {
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		z, err := gzip.NewReader(b)
		return z, func() {}, err
	case bytes.Equal(magic, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		z, err := zstd.NewReader(b, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, nil, err
		}
		return z, z.Close, nil
	}
	return b, func() {}, nil
}

// writeArchive streams an image under the given name, skipping its lowest layers. Each layer is
// written as soon as it is in the cache. The archive is an OCI layout plus the legacy
// manifest.json, so every engine can load it.
func (entry *cacheEntry) writeArchive(ctx context.Context, w io.Writer, name string, layers []string, skip int) error {
	out := tar.NewWriter(w)
	sent := map[string]bool{}
	for _, layer := range layers[min(skip, len(layers)):] {
		if sent[layer] {
			continue
		}

		sent[layer] = true
		if err := entry.wait(ctx, func() bool { _, ok := entry.sizes[layer]; return ok }); err != nil {
			return fmt.Errorf("layer %s: %w", layer, err)
		}
		if err := entry.copyLayer(out, layer); err != nil {
			return err
		}
	}

	if err := entry.wait(ctx, func() bool { return entry.config != nil }); err != nil {
		return err
	}

	for _, t := range entry.metadataFiles(name, layers) {
		if err := writeTarFile(out, t.name, int64(len(t.content)), bytes.NewReader(t.content)); err != nil {
			return err
		}
	}

	return out.Close()
}

func (entry *cacheEntry) copyLayer(out *tar.Writer, layer string) error {
	f, err := os.Open(entry.layerPath(layer))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return writeTarFile(out, blobPath(layer), info.Size(), f)
}

func writeTarFile(out *tar.Writer, name string, size int64, r io.Reader) error {
	if err := out.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	_, err := io.Copy(out, r)
	return err
}

func blobPath(digest string) string { return "blobs/sha256/" + digestHex(digest) }

// metadataFile is a small file in an archive, such as a manifest.
type metadataFile struct {
	name    string
	content []byte
}

// descriptor is an OCI descriptor: the media type, digest and size of a blob.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func newDescriptor(mediaType string, b []byte) descriptor {
	return descriptor{MediaType: mediaType, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(b)), Size: int64(len(b))}
}

// metadataFiles returns the files that describe the image. The configuration is unchanged, so the
// image keeps its ID.
func (entry *cacheEntry) metadataFiles(name string, layers []string) []metadataFile {
	entry.mu.Lock()
	defer entry.mu.Unlock()

	type object map[string]any
	complete := true
	paths, list := []string{}, []descriptor{}
	for _, l := range layers {
		size, ok := entry.sizes[l]
		complete = complete && ok
		paths, list = append(paths, blobPath(l)), append(list, descriptor{MediaType: "application/vnd.oci.image.layer.v1.tar", Digest: l, Size: size})
	}

	marshal := func(v any) []byte { b, _ := json.Marshal(v); return b } // strings and numbers always marshal
	config := newDescriptor("application/vnd.oci.image.config.v1+json", entry.config)
	out := []metadataFile{
		{blobPath(config.Digest), entry.config},
		{"manifest.json", marshal([]object{{"Config": blobPath(config.Digest), "RepoTags": []string{name}, "Layers": paths}})},
	}

	if !complete { // an OCI layout must contain every layer
		return out
	}

	const media = "application/vnd.oci.image.manifest.v1+json"
	manifest := marshal(object{"schemaVersion": 2, "mediaType": media, "config": config, "layers": list})
	manifestDescriptor := newDescriptor(media, manifest)
	manifestDescriptor.Annotations = map[string]string{"io.containerd.image.name": "docker.io/" + name,
		"org.opencontainers.image.ref.name": name[strings.LastIndex(name, ":")+1:]}
	return append(out, metadataFile{blobPath(manifestDescriptor.Digest), manifest}, metadataFile{"index.json", marshal(object{"schemaVersion": 2, "manifests": []descriptor{manifestDescriptor}})}, metadataFile{"oci-layout", []byte(`{"imageLayoutVersion":"1.0.0"}`)})
}
