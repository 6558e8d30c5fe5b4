package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"orch/agent/aws/objects"
	"orch/agent/whole"
)

// Place is a folder or a bucket that files are put into. It touches only files of
// its own names.
type Place struct {
	store objectStore
	url   string
}

// objectStore is where the files lie.
type objectStore interface {
	Put(ctx context.Context, key, contentType string, body []byte) error
	List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error]
	Delete(ctx context.Context, key string) error
}

// ErrPlace means that a place is named wrongly.
var ErrPlace = errors.New("not a place for snapshots")

// OpenPlace opens a folder (an absolute path, made when it is missing, which nobody else
// may write to) or a bucket (s3://BUCKET?region=REGION&prefix=FOLDER/; credentials come from the environment, the AWS files or
// the machine's role, never from here).
func OpenPlace(ctx context.Context, to string) (*Place, error) {
	if filepath.IsAbs(to) {
		b, err := objects.OpenFolder(to)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", to, err)
		}
		if err := checkDirectoryPermissions(to); err != nil {
			return nil, err
		}
		return &Place{b, to}, nil
	}
	if err := CheckPlace(to); err != nil {
		return nil, err
	}
	b, err := objects.OpenS3(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", to, err)
	}
	return &Place{b, to}, nil
}

// checkDirectoryPermissions refuses a folder in which others could put files in the place of ours: the
// owner of one may do so whatever its mode. What they may list there is names: the files
// themselves are for this user alone.
func checkDirectoryPermissions(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	owner, uid := info.Sys().(*syscall.Stat_t).Uid, os.Geteuid() // Linux gives nothing else
	if owner != 0 && int(owner) != uid {
		return fmt.Errorf("%w: %s belongs to another user (uid %d), who can replace what is in it: run 'chown %d %s', or choose another folder", ErrPlace, dir, owner, uid, dir)
	}
	if mode := info.Mode(); mode.Perm()&0o022 != 0 && mode&os.ModeSticky == 0 {
		return fmt.Errorf("%w: others may write to %s (mode %04o): run 'chmod go-w %s'", ErrPlace, dir, mode.Perm(), dir)
	}
	return nil
}

// CheckPlace says what is wrong with the name of a place.
func CheckPlace(to string) error {
	if filepath.IsAbs(to) {
		return nil
	}
	if u, err := url.Parse(to); err == nil && u.Scheme == "s3" && u.Host != "" && u.User == nil {
		return nil
	}
	return fmt.Errorf("%w: %q: give the absolute path of a folder, or s3://BUCKET?region=REGION", ErrPlace, to)
}

// timestampLayout sorts as time does.
const timestampLayout = "20060102T150405Z"

var nameRE = regexp.MustCompile(`^orch-([0-9a-f]{1,64})-([0-9]{8}T[0-9]{6}Z)-([0-9]+)\.snap$`)

// Name is what a file is called in a place.
func (m Meta) Name() string {
	return fmt.Sprintf("orch-%s-%s-%d.snap", m.ClusterID, m.TakenAt.UTC().Format(timestampLayout), m.Index)
}

// Put stores a file as a whole or not at all.
func (p *Place) Put(ctx context.Context, name string, body []byte) error {
	err := error(nil)
	if filepath.IsAbs(p.url) {
		err = putFile(p.url, name, body)
	} else {
		err = p.store.Put(ctx, name, "application/x-tar", body)
	}
	if err != nil {
		return fmt.Errorf("put %s into %s: %w", name, p.url, err)
	}
	return nil
}

// putFile writes a file that is this user's alone from its first byte on: specs are in it,
// and what they hold is not for others. The bucket's own writer goes by the umask.
func putFile(dir, name string, body []byte) error {
	leftovers, err := filepath.Glob(filepath.Join(dir, ".orch-*.snap-*.tmp")) // of a writer that was cut off
	if err != nil {
		return err
	}
	for _, old := range leftovers {
		if err := os.Remove(old); err != nil {
			return err
		}
	}
	return whole.Write(filepath.Join(dir, name), body)
}

// maxClockSkew is how far the clock of another node may be ahead. A file that is dated later
// than that was named by a clock that was wrong, and says nothing of its age.
const maxClockSkew = 5 * time.Minute

// List returns the names of a cluster's files, the oldest first; those that are dated in
// the future of now go before all others.
func (p *Place) List(ctx context.Context, clusterID string, now time.Time) ([]string, error) {
	var names []string
	for o, err := range p.store.List(ctx, "orch-"+clusterID+"-") {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", p.url, err)
		}
		if m := nameRE.FindStringSubmatch(o.Key); m != nil && m[1] == clusterID {
			names = append(names, o.Key)
		}
	}
	limit := now.Add(maxClockSkew).UTC().Format(timestampLayout)
	slices.SortFunc(names, func(a, b string) int {
		x, y := nameTimestamp(a), nameTimestamp(b)
		if late := x > limit; late != (y > limit) {
			if late {
				return -1
			}
			return 1
		}
		return strings.Compare(x, y)
	})
	return names, nil
}

func nameTimestamp(name string) string { return nameRE.FindStringSubmatch(name)[2] }

// Newest is when the newest file of a cluster was taken that is not dated in the future;
// zero where there is none.
func (p *Place) Newest(ctx context.Context, clusterID string, now time.Time) (time.Time, error) {
	names, err := p.List(ctx, clusterID, now)
	if err != nil || len(names) == 0 {
		return time.Time{}, err
	}
	at, err := time.Parse(timestampLayout, nameTimestamp(names[len(names)-1]))
	if at.After(now.Add(maxClockSkew)) {
		at = time.Time{}
	}
	return at, err
}

// Prune removes the oldest files of a cluster until keep are left.
func (p *Place) Prune(ctx context.Context, clusterID string, keep int, now time.Time) error {
	names, err := p.List(ctx, clusterID, now)
	if err != nil {
		return err
	}
	for _, name := range names[:max(0, len(names)-keep)] {
		if err := p.store.Delete(ctx, name); err != nil {
			return fmt.Errorf("remove %s from %s: %w", name, p.url, err)
		}
	}
	return nil
}
