package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/lib/objects"
)

// Destination is a directory or bucket that stores snapshot files. It only touches files whose
// names follow its own pattern.
type Destination struct {
	store objectStore
	url   string
}

// objectStore is the storage behind a Destination.
type objectStore interface {
	Put(ctx context.Context, key, contentType string, body []byte) error
	Open(ctx context.Context, key string) (io.ReadSeekCloser, int64, error)
	List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error]
	Delete(ctx context.Context, key string) error
}

// ErrInvalidDestination means that a destination is malformed or unsafe.
var ErrInvalidDestination = errors.New("invalid snapshot destination")

// OpenDestination opens a directory or a bucket.
//
// A directory is given as an absolute path. It is created if it is missing, and must not be
// writable by other users. A bucket is given as s3://BUCKET/DIR?region=REGION. Credentials
// come from the environment, the AWS configuration files or the instance role.
func OpenDestination(ctx context.Context, to string) (*Destination, error) {
	if filepath.IsAbs(to) {
		b, err := objects.OpenDirectory(to)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", to, err)
		}
		if err := checkDirectoryPermissions(to); err != nil {
			return nil, err
		}
		return &Destination{b, to}, nil
	}

	if err := ValidateDestination(to); err != nil {
		return nil, err
	}

	b, err := objects.OpenS3(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", to, err)
	}

	u, _ := url.Parse(to) // validated above
	// A URL with both has always meant the prefix alone.
	if dir := path.Clean("/" + u.Path)[1:]; dir != "" && u.Query().Get("prefix") == "" {
		return &Destination{bucketDirectory{b.WithPrefix(dir + "/"), b}, to}, nil
	}

	return &Destination{b, to}, nil
}

// checkDirectoryPermissions rejects a directory in which other users could replace the snapshot
// files. Its owner can do that regardless of the mode. A directory that others can list is fine,
// because the files themselves are private.
func checkDirectoryPermissions(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	owner, uid := info.Sys().(*syscall.Stat_t).Uid, os.Geteuid() // always a Stat_t on Linux
	if owner != 0 && int(owner) != uid {
		return fmt.Errorf("%w: %s is owned by another user (uid %d), who could replace its files: run 'chown %d %s', or choose another directory", ErrInvalidDestination, dir, owner, uid, dir)
	}
	if mode := info.Mode(); mode.Perm()&0o022 != 0 && mode&os.ModeSticky == 0 {
		return fmt.Errorf("%w: %s is writable by other users (mode %04o): run 'chmod go-w %s'",
			ErrInvalidDestination, dir, mode.Perm(), dir)
	}
	return nil
}

// ValidateDestination checks the syntax of a destination.
func ValidateDestination(to string) error {
	if filepath.IsAbs(to) {
		return nil
	}
	if u, err := url.Parse(to); err == nil && u.Scheme == "s3" && u.Host != "" && u.User == nil {
		return nil
	}
	return fmt.Errorf("%w: %q: expected the absolute path of a directory, or s3://BUCKET?region=REGION", ErrInvalidDestination, to)
}

// timestampLayout sorts in chronological order.
const timestampLayout = "20060102T150405Z"

var nameRE = regexp.MustCompile(`^orch-([0-9a-f]{1,64})-([0-9]{8}T[0-9]{6}Z)-([0-9]+)\.snap$`)

// Name returns the snapshot's file name in a destination.
func (m Meta) Name() string {
	return fmt.Sprintf("orch-%s-%s-%d.snap", m.ClusterID, m.TakenAt.UTC().Format(timestampLayout), m.Index)
}

// Put writes a file atomically.
func (d *Destination) Put(ctx context.Context, name string, body []byte) error {
	err := error(nil)
	if filepath.IsAbs(d.url) {
		err = putFile(d.url, name, body)
	} else {
		err = d.store.Put(ctx, name, "application/x-tar", body)
	}
	if err != nil {
		return fmt.Errorf("write %s to %s: %w", name, d.url, err)
	}
	return nil
}

// maxReadBytes limits what Read returns. A snapshot is up to 2 MiB.
const maxReadBytes = 16 << 20

// Read returns a file that List has named.
func (d *Destination) Read(ctx context.Context, name string) ([]byte, error) {
	r, _, err := d.store.Open(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", name, d.url, err)
	}
	defer r.Close()
	return io.ReadAll(io.LimitReader(r, maxReadBytes))
}

// putFile writes a file that only this user can read from the moment it is created, because specs
// may contain confidential values. The object store's own writer would follow the umask.
func putFile(dir, name string, body []byte) error {
	leftovers, err := filepath.Glob(filepath.Join(dir, ".orch-*.snap-*.tmp")) // left by interrupted writes
	if err != nil {
		return err
	}
	for _, old := range leftovers {
		if err := os.Remove(old); err != nil {
			return err
		}
	}
	return disk.WriteAtomically(filepath.Join(dir, name), body)
}

// maxClockSkew is how far another node's clock may be ahead. A file dated further in the future was
// named by a wrong clock, so its age is unknown.
const maxClockSkew = 5 * time.Minute

// List returns the names of a cluster's snapshot files, oldest first. Files dated in the future
// sort before all others.
func (d *Destination) List(ctx context.Context, clusterID string, now time.Time) ([]string, error) {
	var names []string
	for o, err := range d.store.List(ctx, "orch-"+clusterID+"-") {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", d.url, err)
		}
		if m := nameRE.FindStringSubmatch(o.Key); m != nil && m[1] == clusterID {
			names = append(names, o.Key)
		}
	}

	limit := now.Add(maxClockSkew).UTC().Format(timestampLayout)
	slices.SortFunc(names, func(a, b string) int {
		x, y := nameTimestamp(a), nameTimestamp(b)
		if inFuture := x > limit; inFuture != (y > limit) {
			if inFuture {
				return -1
			}
			return 1
		}
		return strings.Compare(x, y)
	})

	return names, nil
}

func nameTimestamp(name string) string { return nameRE.FindStringSubmatch(name)[2] }

// Newest returns the time of a cluster's newest snapshot file, ignoring files dated in the future.
// It returns the zero time if there is none.
func (d *Destination) Newest(ctx context.Context, clusterID string, now time.Time) (time.Time, error) {
	names, err := d.List(ctx, clusterID, now)
	if err != nil || len(names) == 0 {
		return time.Time{}, err
	}
	at, err := time.Parse(timestampLayout, nameTimestamp(names[len(names)-1]))
	if at.After(now.Add(maxClockSkew)) {
		at = time.Time{}
	}
	return at, err
}

// Prune deletes a cluster's oldest snapshot files until keep are left.
func (d *Destination) Prune(ctx context.Context, clusterID string, keep int, now time.Time) error {
	names, err := d.List(ctx, clusterID, now)
	if err != nil {
		return err
	}
	for _, name := range names[:max(0, len(names)-keep)] {
		if err := d.store.Delete(ctx, name); err != nil {
			return fmt.Errorf("remove %s from %s: %w", name, d.url, err)
		}
	}
	return nil
}
