package registry

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// WriteArchive downloads one platform of an image and writes it as an OCI archive for 'docker
// load'. Blobs are copied unchanged, so the image keeps its digest. The engine tags the loaded
// image with the given name.
func (k *Keychain) WriteArchive(ctx context.Context, image, platform string, w io.Writer) error {
	ref, err := name.ParseReference(image, name.WeakValidation)
	if err != nil {
		return err
	}

	wanted, err := v1.ParsePlatform(platform)
	if err != nil {
		return err
	}

	top, err := remote.Get(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(k), remote.WithPlatform(*wanted),
		remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
	if err != nil {
		return fmt.Errorf("read the manifest: %w", sanitizedError{err})
	}

	found, err := top.Image()
	if err != nil {
		return fmt.Errorf("read the manifest for %s: %w", platform, sanitizedError{err})
	}

	out := layoutWriter{tar.NewWriter(w)}
	if err := out.writeImage(found); err != nil {
		return sanitizedError{err}
	}

	if top.MediaType.IsIndex() {
		if err := out.writeBlob(top.Manifest); err != nil {
			return err
		}
	}

	entry := v1.Descriptor{MediaType: top.MediaType, Digest: top.Digest, Size: top.Size,
		Annotations: map[string]string{"io.containerd.image.name": image}}
	index, err := json.Marshal(v1.IndexManifest{SchemaVersion: 2, Manifests: []v1.Descriptor{entry}})
	if err != nil {
		return err
	}

	for file, data := range map[string][]byte{"index.json": index, "oci-layout": []byte(`{"imageLayoutVersion":"1.0.0"}`)} {
		if err := out.writeFile(file, int64(len(data)), bytes.NewReader(data)); err != nil {
			return err
		}
	}

	return out.Close()
}

// layoutWriter writes the files of an OCI image layout into a tar archive.
type layoutWriter struct{ *tar.Writer }

func (w layoutWriter) writeImage(image v1.Image) error {
	layers, err := image.Layers()
	if err != nil {
		return err
	}

	for _, layer := range layers {
		if err := w.writeLayer(layer); err != nil {
			return fmt.Errorf("download a layer: %w", err)
		}
	}

	for _, read := range []func() ([]byte, error){image.RawConfigFile, image.RawManifest} {
		data, err := read()
		if err != nil {
			return err
		}
		if err := w.writeBlob(data); err != nil {
			return err
		}
	}

	return nil
}

func (w layoutWriter) writeLayer(layer v1.Layer) error {
	digest, err := layer.Digest()
	if err != nil {
		return err
	}
	size, err := layer.Size()
	if err != nil {
		return err
	}
	r, err := layer.Compressed()
	if err != nil {
		return err
	}
	defer r.Close()
	return w.writeFile(blobPath(digest), size, r)
}

func (w layoutWriter) writeBlob(data []byte) error {
	digest, size, err := v1.SHA256(bytes.NewReader(data))
	if err != nil {
		return err
	}
	return w.writeFile(blobPath(digest), size, bytes.NewReader(data))
}

func (w layoutWriter) writeFile(path string, size int64, r io.Reader) error {
	if err := w.WriteHeader(&tar.Header{Name: path, Typeflag: tar.TypeReg, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	_, err := io.Copy(w, r)
	return err
}

func blobPath(digest v1.Hash) string { return "blobs/" + digest.Algorithm + "/" + digest.Hex }
