// Package snapshot stores the replicated state outside the cluster. It defines the snapshot file
// format, the destinations for such files, and the schedule that writes them.
//
// A snapshot file is a tar archive of meta.json, state.bin (as written by fsm.WriteSnapshot) and
// their SHA256SUMS, so tar and sha256sum are enough to inspect and verify it. Read rejects any
// truncated or modified file. The file contains the whole state, including specs and their
// environment variables, but no service's own data.
package snapshot

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"orch/fsm"
)

// ErrArchive means that the input is not a complete, valid snapshot file.
var ErrArchive = errors.New("not a snapshot file")

// Format is the version of the file format.
const Format = 1

// MaxArchive is the most bytes that Read reads.
const MaxArchive = fsm.MaxSnapshot + 1<<20

// Meta describes a snapshot file.
type Meta struct {
	Format    int       `json:"format"`
	ClusterID string    `json:"cluster_id"`
	Node      string    `json:"node"`    // node that wrote the file
	Version   string    `json:"version"` // that node's orchd version
	Term      uint64    `json:"term"`
	Index     uint64    `json:"index"`
	TakenAt   time.Time `json:"taken_at"`
}

const (
	metaFile  = "meta.json"
	stateFile = "state.bin"
	sumsFile  = "SHA256SUMS"
)

// Write writes the state v as a snapshot file. node and version identify the writer.
func Write(w io.Writer, v *fsm.State, node, version string, now time.Time) (Meta, error) {
	m := Meta{
		Format:    Format,
		ClusterID: v.ClusterID,
		Node:      node,
		Version:   version,
		Term:      v.Term,
		Index:     v.Applied,
		TakenAt:   now.UTC().Truncate(time.Second),
	}

	meta, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return m, fmt.Errorf("write snapshot file: %w", err)
	}

	meta = append(meta, '\n')
	var state bytes.Buffer
	if err := fsm.WriteSnapshot(&state, v); err != nil {
		return m, err
	}

	sums := sumLine(metaFile, meta) + sumLine(stateFile, state.Bytes())
	t := tar.NewWriter(w)
	for _, f := range []struct {
		name string
		body []byte
	}{{metaFile, meta}, {stateFile, state.Bytes()}, {sumsFile, []byte(sums)}} {
		h := &tar.Header{Name: f.name, Mode: 0o600, Size: int64(len(f.body)), ModTime: m.TakenAt, Format: tar.FormatPAX}
		if err := t.WriteHeader(h); err != nil {
			return m, fmt.Errorf("write snapshot file: %w", err)
		}
		if _, err := t.Write(f.body); err != nil {
			return m, fmt.Errorf("write snapshot file: %w", err)
		}
	}

	if err := t.Close(); err != nil {
		return m, fmt.Errorf("write snapshot file: %w", err)
	}

	return m, nil
}

func sumLine(name string, body []byte) string {
	return fmt.Sprintf("%x  %s\n", sha256.Sum256(body), name)
}

// Read verifies a snapshot file and returns its contents.
func Read(r io.Reader) (Meta, *fsm.State, error) {
	files, err := readTar(io.LimitReader(r, MaxArchive))
	if err != nil {
		return Meta{}, nil, err
	}
	if want := sumLine(metaFile, files[metaFile]) + sumLine(stateFile, files[stateFile]); string(files[sumsFile]) != want {
		return Meta{}, nil, fmt.Errorf("%w: checksum mismatch: the file is modified or corrupt; use an older snapshot", ErrArchive)
	}

	var m Meta
	d := json.NewDecoder(bytes.NewReader(files[metaFile]))
	d.DisallowUnknownFields()

	if err := d.Decode(&m); err != nil {
		return m, nil, fmt.Errorf("%w: %s: %w", ErrArchive, metaFile, err)
	}
	if m.Format != Format {
		return m, nil, fmt.Errorf("%w: unsupported format %d (expected %d); use the release that wrote it (%s)",
			ErrArchive, m.Format, Format, m.Version)
	}

	v, err := fsm.ReadSnapshot(bytes.NewReader(files[stateFile]))
	if err != nil {
		return m, nil, fmt.Errorf("%w: %s: %w", ErrArchive, stateFile, err)
	}
	if v.ClusterID != m.ClusterID || v.Applied != m.Index || v.Term != m.Term {
		return m, nil, fmt.Errorf("%w: %s and %s describe different states", ErrArchive, metaFile, stateFile)
	}

	return m, v, nil
}

func readTar(r io.Reader) (map[string][]byte, error) {
	files := map[string][]byte{}
	t := tar.NewReader(r)
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrArchive, err)
		}

		isKnown := h.Name == metaFile || h.Name == stateFile || h.Name == sumsFile
		if !isKnown || files[h.Name] != nil {
			return nil, fmt.Errorf("%w: unexpected entry %q", ErrArchive, h.Name)
		}
		if files[h.Name], err = io.ReadAll(t); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrArchive, h.Name, err)
		}
	}

	var missing []string
	for _, name := range []string{metaFile, stateFile, sumsFile} {
		if files[name] == nil {
			missing = append(missing, name)
		}
	}
	if missing != nil {
		return nil, fmt.Errorf("%w: missing %s", ErrArchive, strings.Join(missing, ", "))
	}

	return files, nil
}
