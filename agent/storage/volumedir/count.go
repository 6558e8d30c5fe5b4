package volumedir

import (
	"context"
	"errors"
	"fmt"
	"time"

	"orch/fsm"
)

// errOutdated means that a volume's directory is a copy from an earlier time.
var errOutdated = errors.New("it went back in time; see 'orchctl status'")

// isBehind reports whether the marker is older than the record says. The record must have been read
// first: a later one may have a count that was raised in between.
func (m marker) isBehind(r fsm.VolumeRecord) bool {
	return m.Epoch == r.Epoch && m.Count != nil && m.Count.Number < r.Count.Number
}

// CheckCount returns an error if the directory of a volume went back in time.
func (s Store) CheckCount(cluster string, r fsm.VolumeRecord) error {
	m, err := s.readMarker(cluster, r.Key)
	if err == nil && m.isBehind(r) {
		return errOutdated
	}
	return err
}

// outdatedCount returns the count of a marker that is behind its record, or nil.
func (s Store) outdatedCount(cluster string, r fsm.VolumeRecord) (found *fsm.VolumeCount, err error) {
	if err := s.CheckCount(cluster, r); !errors.Is(err, errOutdated) {
		return nil, err
	}
	// Without the lock, a network file system may return a marker that the previous owner has replaced.
	err = s.withLock(func() error {
		m, err := s.readMarker(cluster, r.Key)
		if m.isBehind(r) {
			found = m.Count
		}
		return err
	})
	return found, err
}

// RaiseCounts raises the counts in the markers of this node's volumes, and returns the command that
// records them. v must be the leader's current state, or an older directory could catch up unnoticed.
// The command is valid after an error too, and leaves out the markers that could not be written.
func (s Store) RaiseCounts(ctx context.Context, v *fsm.State, now time.Time) (fsm.CountVolumes, error) {
	c := fsm.CountVolumes{Node: s.Node, At: now.UnixMilli()}
	var errs []error
	for _, r := range v.Volumes {
		if !r.CountedBy(s.Node) || !dirExists(s.Path(r.Key)) || ctx.Err() != nil {
			continue
		}
		if err := s.withLock(func() error { return s.raiseCount(v.ClusterID, r, &c) }); err != nil {
			errs = append(errs, fmt.Errorf("volume %s: %w", r.Key, err))
		}
	}
	return c, errors.Join(append(errs, ctx.Err())...)
}

// raiseCount adds the volume to c once its marker is on disk.
func (s Store) raiseCount(cluster string, r fsm.VolumeRecord, c *fsm.CountVolumes) error {
	m, err := s.readMarker(cluster, r.Key)
	if err != nil || m.Epoch != r.Epoch || m.isBehind(r) {
		return err
	}
	last := r.Count
	if m.Count != nil {
		last = *m.Count
	}
	m.Count = &fsm.VolumeCount{Number: last.Number + 1, At: c.At}
	if err := s.saveMarker(r.Key, m); err != nil {
		return err
	}
	c.Volumes = append(c.Volumes, fsm.CountedVolume{Key: r.Key, Epoch: r.Epoch, Number: m.Count.Number})
	return nil
}
