package agent

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"orch/agent/pki"
	"orch/agent/whole"
	"orch/fsm"
)

// ErrFolder means that the data folder can not be this node's. Nothing in it
// has been touched.
var ErrFolder = errors.New("data folder refused")

var ErrInUse = errors.New("in use by another orchd")

// Identity is who this node is in which cluster: DataDir/node.json, written
// once, when it makes or joins a cluster.
type Identity struct {
	ClusterID string     `json:"cluster_id"`
	NodeID    string     `json:"node_id"`
	Peers     []fsm.Node `json:"peers"` // those known when it joined: where to ask first
	// Epoch is the number of the newest recovery of the cluster that this node is of: what
	// is of an older one has been left behind.
	Epoch uint64 `json:"epoch,omitempty"`
	// Recovering is the number of a recovery that this node has begun, and that counts only
	// if Raft's disk says that it has come to pass. A file without it has none under way.
	Recovering uint64 `json:"recovering,omitempty"`
}

// Dir is the data folder of one node, locked against a second daemon.
type Dir struct {
	Path string
	lock *os.File
}

const (
	IdentityFile = "node.json"
	ViewFile     = "view.snap"
	lockFile     = "lock"
)

// Open makes or opens dir and locks it. It refuses what others can read or own.
func Open(dir string) (*Dir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make data folder: %w; choose another with --data-dir", err)
	}
	info, err := os.Stat(dir)
	if err != nil {
		return nil, fmt.Errorf("open data folder: %w", err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%w: %s has mode %04o and others can read it: chmod 0700 %s", ErrFolder, dir, info.Mode().Perm(), dir)
	}
	if err := pki.CheckOwner(dir); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFolder, err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data folder: %w", err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("%w: %s is %w: stop that one, or choose another folder with --data-dir", ErrFolder, lock.Name(), ErrInUse)
	}
	return &Dir{Path: dir, lock: lock}, nil
}

func (f *Dir) Close() error { return f.lock.Close() }

// ReadIdentity reads node.json; ok is false where this node is in no cluster yet. An empty
// nodeID is whichever node the folder is of.
func (f *Dir) ReadIdentity(nodeID string) (id Identity, ok bool, err error) {
	path := filepath.Join(f.Path, IdentityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("read identity: %w", err)
	}
	if err := json.Unmarshal(b, &id); err != nil || id.ClusterID == "" || id.NodeID == "" {
		return id, false, fmt.Errorf("%w: %s is not an identity (%v): restore it from a backup, or move the folder away and join anew", ErrFolder, path, err)
	}
	if nodeID != "" && id.NodeID != nodeID {
		return id, false, fmt.Errorf("%w: %s belongs to node %q, this is node %q: start with --node-id %s, or use another --data-dir", ErrFolder, path, id.NodeID, nodeID, id.NodeID)
	}
	return id, true, nil
}

func (f *Dir) SaveIdentity(id Identity) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return f.writeFile(IdentityFile, append(b, '\n'))
}

// writeFile writes a file as a whole or not at all, also when the power fails.
func (f *Dir) writeFile(name string, content []byte) error {
	path := filepath.Join(f.Path, name)
	if err := whole.Write(path, content); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// newClusterID returns 16 random bytes in hex.
func newClusterID() string {
	b := make([]byte, 16)
	rand.Read(b) // never fails (crypto/rand)
	return hex.EncodeToString(b)
}

// SetAside moves what this node kept of a cluster it has left into a folder beside,
// so that it can join anew and nothing is lost.
func (f *Dir) SetAside(clusterID string) (string, error) {
	if err := os.RemoveAll(filepath.Join(f.Path, FilesDir)); err != nil { // its containers have gone
		return "", fmt.Errorf("remove the files of the left cluster's containers: %w", err)
	}
	return f.moveAside(clusterID, clusterFiles)
}

// clusterFiles is what a node keeps of its cluster. Who it is goes first: cut off after that, it is a
// node that is in no cluster yet.
var clusterFiles = append([]string{IdentityFile, ViewFile, CrashLogDir, "raft.db", "snapshots"}, secretFiles...)

func (f *Dir) moveAside(clusterID string, names []string) (string, error) {
	to, err := os.MkdirTemp(f.Path, "left-"+clusterID[:min(8, len(clusterID))]+"-")
	if err != nil {
		return "", fmt.Errorf("set the cluster's data aside: %w", err)
	}
	for _, name := range names {
		err := os.Rename(filepath.Join(f.Path, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", fmt.Errorf("set the cluster's data aside: %w", err)
		}
	}
	return to, nil
}
