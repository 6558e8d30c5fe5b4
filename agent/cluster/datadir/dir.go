// Package datadir owns a node's data directory: its lock, the node's identity, the key files and
// the saved view of the state. Files are replaced atomically, and a directory or key file that
// another user could read or replace is rejected. The file names and formats never change.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"orch/agent/cluster/pki"
	"orch/agent/lib/disk"
	"orch/fsm"
)

// ErrUnusable means that this node cannot use the data directory. Nothing in it was changed.
var ErrUnusable = errors.New("cannot use the data directory")

// ErrInUse means that another process has locked the data directory.
var ErrInUse = errors.New("in use by another orchd")

// Identity is the content of node.json, which is written when the node creates or joins a cluster.
type Identity struct {
	ClusterID string     `json:"cluster_id"`
	NodeID    string     `json:"node_id"`
	Peers     []fsm.Node `json:"peers"` // the members when it joined; contacted first
	// Epoch identifies the latest recovery that this node took part in. Nodes with an older epoch
	// are excluded from the cluster.
	Epoch uint64 `json:"epoch,omitempty"`
	// Recovering is the epoch of a recovery that this node has started, or 0. It takes effect only
	// if Raft's files show that the recovery was completed.
	Recovering uint64 `json:"recovering,omitempty"`
	// RegisteredAddr is the API address at which this directory last ran as the cluster's node.
	RegisteredAddr string `json:"registered_addr,omitempty"`
	// Clone is set once this directory has run at another address while the node was alive. 'orchctl join' clears it.
	Clone bool `json:"clone,omitempty"`
}

// Dir is a node's data directory, locked against a second daemon.
type Dir struct {
	Path string
	lock *os.File
}

// Files in the data directory.
const (
	IdentityFile = "node.json"
	ViewFile     = "view.snap"
	lockFile     = "lock"
)

// NetworksDir has a directory for each bridge of a project. The node can then serve its containers after a restart
// without asking the engine.
const NetworksDir = "networks"

// Subdirectories that the runner writes.
const (
	// FilesDir holds the config files of the current containers.
	FilesDir = "files"
	// CrashLogDir holds the last output of dead containers.
	CrashLogDir = "last-words"
	// RestartsDir has a record of each container that may start again.
	RestartsDir = "restarts"
)

// OutageFile exists from a notification that there is no leader until the one that there is.
const OutageFile = "outage.json"

// DeferPortsFile makes a node that starts leave its HTTP and HTTPS ports alone. 'orchctl setup' and users create it.
const DeferPortsFile = "defer-ports"

// ForeignPortsFile makes the firewall leave the ports of other containers open. Only a new directory gets it,
// so that neither an upgrade nor a rejoin opens a port that was closed.
const ForeignPortsFile = "allow-foreign-ports"

// BundlesDir holds the directories and files that were uploaded for the cluster's services.
const BundlesDir = "bundles"

// StartsDir has a record of when each container became healthy, if its files are checked before it is replaced.
const StartsDir = "starts"

// LogsDir holds the output of removed containers.
const LogsDir = "logs"

// StatsDir holds this node's statistics, and RequestsDir the requests that failed or were slow.
const (
	StatsDir    = "stats"
	RequestsDir = "requests"
)

// AuditDir holds the record of what users did through this node.
const AuditDir = "audit"

// Open creates the directory if necessary and locks it. It fails if other users own it or can read
// it.
func Open(dir string) (*Dir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w; choose another with --data-dir", err)
	}

	info, err := os.Stat(dir)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%w: %s has mode %04o, so other users can read it: run chmod 0700 %s",
			ErrUnusable, dir, info.Mode().Perm(), dir)
	}
	if err := pki.CheckOwner(dir); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}

	if isMissing(dir, lockFile) && isMissing(dir, IdentityFile) { // no orchd has used it
		if err := os.WriteFile(filepath.Join(dir, ForeignPortsFile), nil, 0o600); err != nil {
			return nil, fmt.Errorf("initialize data directory: %w", err)
		}
	}

	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("%w: %s is %w: stop it, or choose another directory with --data-dir", ErrUnusable, lock.Name(), ErrInUse)
	}

	return &Dir{Path: dir, lock: lock}, nil
}

func isMissing(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return errors.Is(err, fs.ErrNotExist)
}

// Close releases the lock.
func (d *Dir) Close() error {
	// Closing alone would leave the lock with a child process that is between fork and exec.
	return errors.Join(unix.Flock(int(d.lock.Fd()), unix.LOCK_UN), d.lock.Close())
}

// ReadIdentity reads node.json. ok is false if the node is not in a cluster. It fails if the
// directory belongs to another node, unless nodeID is empty.
func (d *Dir) ReadIdentity(nodeID string) (id Identity, ok bool, err error) {
	path := filepath.Join(d.Path, IdentityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("read identity: %w", err)
	}
	if err := json.Unmarshal(b, &id); err != nil || id.ClusterID == "" || id.NodeID == "" {
		return id, false, fmt.Errorf("%w: %s is not a valid identity file (%v): restore it from a backup, or move the directory away and join again",
			ErrUnusable, path, err)
	}
	if nodeID != "" && id.NodeID != nodeID {
		return id, false, fmt.Errorf("%w: %s belongs to node %q, but this is node %q: start with --node-id %s, or use another --data-dir",
			ErrUnusable, path, id.NodeID, nodeID, id.NodeID)
	}
	return id, true, nil
}

// SaveIdentity writes node.json.
func (d *Dir) SaveIdentity(id Identity) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return d.writeFile(IdentityFile, append(b, '\n'))
}

// writeFile replaces a file atomically, even if the power fails.
func (d *Dir) writeFile(name string, content []byte) error {
	path := filepath.Join(d.Path, name)
	if err := disk.WriteAtomically(path, content); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// SetAside moves the data of a cluster that this node has left into a new subdirectory, and returns
// its path. The node can then join again, and nothing is lost.
func (d *Dir) SetAside(clusterID string) (string, error) {
	// Its containers are gone. An unprivileged orchd cannot remove what belongs to their users.
	if err := os.RemoveAll(filepath.Join(d.Path, FilesDir)); err != nil && !errors.Is(err, fs.ErrPermission) {
		return "", fmt.Errorf("remove the config files of old containers: %w", err)
	}

	to, err := d.createSetAside(clusterID)
	if err != nil {
		return "", err
	}
	if err := disk.WriteAtomically(filepath.Join(to, incompleteFile), nil); err != nil {
		return "", fmt.Errorf("move the cluster's data aside: %w", err)
	}

	return to, d.completeSetAside(to)
}

// incompleteFile is in the subdirectory of SetAside until all files have been moved.
const incompleteFile = "incomplete"

// FinishSetAside completes a SetAside that was interrupted, because the rest of the old cluster's files would prevent
// a join. The node must not be in a cluster.
func (d *Dir) FinishSetAside() error {
	last := lastSetAside(d.Path)
	if last == "" || isMissing(last, incompleteFile) || isMissing(last, IdentityFile) {
		return nil
	}
	return d.completeSetAside(last)
}

func (d *Dir) completeSetAside(to string) error {
	if err := d.moveAside(to, clusterFiles); err != nil {
		return err
	}
	if err := errors.Join(os.Remove(filepath.Join(to, incompleteFile)), disk.SyncDir(to)); err != nil {
		return fmt.Errorf("move the cluster's data aside: %w", err)
	}
	return nil
}

// SetAsideForRejoin is SetAside for a node that will join the same cluster again. It keeps the node
// key, by which the other nodes know it, and the containers' files.
func (d *Dir) SetAsideForRejoin(clusterID string) (string, error) {
	kept := func(name string) bool {
		return name == keyFile || name == CrashLogDir || name == BundlesDir || name == AuditDir || name == LogsDir ||
			name == StatsDir || name == RequestsDir || name == StartsDir
	}

	to, err := d.createSetAside(clusterID)
	if err != nil {
		return "", err
	}

	return to, d.moveAside(to, slices.DeleteFunc(slices.Clone(clusterFiles), kept))
}

// clusterFiles are the files that belong to a cluster. The identity comes first, so that an
// interrupted move leaves a node that is not in a cluster.
var clusterFiles = append([]string{
	IdentityFile, ViewFile, CrashLogDir, RestartsDir, BundlesDir, LogsDir, AuditDir, StatsDir, RequestsDir, OutageFile,
	"raft.db", "snapshots", StartsDir,
}, secretFiles...)

const setAsidePrefix = "left-"

func (d *Dir) createSetAside(clusterID string) (string, error) {
	to, err := os.MkdirTemp(d.Path, setAsidePrefix+clusterID[:min(8, len(clusterID))]+"-")
	if err != nil {
		return "", fmt.Errorf("move the cluster's data aside: %w", err)
	}
	return to, nil
}

func (d *Dir) moveAside(to string, names []string) error {
	for _, name := range names {
		err := os.Rename(filepath.Join(d.Path, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("move the cluster's data aside: %w", err)
		}
	}
	if err := errors.Join(disk.SyncDir(to), disk.SyncDir(d.Path)); err != nil {
		return fmt.Errorf("move the cluster's data aside: %w", err)
	}
	return nil
}
