package snapshot

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/fsm"
)

// Source is the node whose state is backed up.
type Source interface {
	// IsLeader reports whether this node is the leader, and so responsible for backups.
	IsLeader() bool
	// View returns a state that includes everything committed before the call. It waits if
	// necessary, because a new leader may not have applied all entries yet.
	View(ctx context.Context) (*fsm.State, error)
}

// Config configures a Schedule.
type Config struct {
	To      string        // destination, as for OpenDestination
	Every   time.Duration // interval between snapshots
	Keep    int           // number of files to keep
	Node    string        // this node's ID; recorded in each file, together with Version
	Version string
	Logger  *slog.Logger
	// Registry receives the schedule's metric. It may be nil.
	Registry prometheus.Registerer
}

// Schedule writes a snapshot file to a destination at a fixed interval while this node is the
// leader. It reads the time of the last snapshot from the destination, so the schedule survives
// leader changes.
type Schedule struct {
	cfg    Config
	source Source

	mu           sync.Mutex
	last         time.Time // time of the newest file; zero while this node is not the leader
	failingSince time.Time // start of the current run of failures
	reason       string
}

// Limits of a schedule.
const (
	// putTimeout limits writing one file, allowing for 2 MiB over a slow link.
	putTimeout = time.Minute
	// retryAfter is the delay after a failure.
	retryAfter = 30 * time.Second
	// checkInterval is how often a node checks whether a snapshot is due.
	checkInterval = time.Second
)

// NewSchedule returns a Schedule. Call Run to start it.
func NewSchedule(cfg Config, s Source) *Schedule {
	x := &Schedule{cfg: cfg, source: s}
	if cfg.Registry != nil {
		cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "orch",
			Name:      "snapshot_file_timestamp_seconds",
			Help:      "Time of the newest scheduled snapshot file; 0 on nodes that are not the leader.",
		}, func() float64 {
			x.mu.Lock()
			defer x.mu.Unlock()
			return float64(max(0, x.last.Unix()))
		}))
	}
	return x
}

// Run writes snapshots until ctx is done.
func (s *Schedule) Run(ctx context.Context) error {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()

	var retryAt time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		if !s.source.IsLeader() {
			s.recordResult(time.Time{}, nil)
			retryAt = time.Time{}
			continue
		}
		if time.Now().Before(retryAt) {
			continue
		}

		if err := s.writeIfDue(ctx); err != nil && ctx.Err() == nil {
			retryAt = time.Now().Add(retryAfter)
		}
	}
}

// writeIfDue writes a snapshot file if one is due.
func (s *Schedule) writeIfDue(ctx context.Context) error {
	s.mu.Lock()
	last := s.last
	s.mu.Unlock()
	if !last.IsZero() && !s.isDue(last) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	newest, err := s.writeSnapshot(ctx, last)
	s.recordResult(newest, err)
	return err
}

// isDue reports whether a snapshot is due, given the time of the last one. A time in the future
// means that some clock was wrong, so it is ignored.
func (s *Schedule) isDue(last time.Time) bool {
	age := time.Since(last)
	return age >= s.cfg.Every || age < -maxClockSkew
}

func (s *Schedule) writeSnapshot(ctx context.Context, last time.Time) (_ time.Time, err error) {
	dest, err := OpenDestination(ctx, s.cfg.To)
	if err != nil {
		return last, err
	}

	v, err := s.source.View(ctx)
	if err != nil {
		return last, err
	}

	if last.IsZero() { // first check since becoming the leader
		if last, err = dest.Newest(ctx, v.ClusterID, time.Now()); err != nil || !s.isDue(last) {
			return last, err
		}
	}

	var b bytes.Buffer
	m, err := Write(&b, v, s.cfg.Node, s.cfg.Version, time.Now())
	if err != nil {
		return last, err
	}
	if err := dest.Put(ctx, m.Name(), b.Bytes()); err != nil {
		return last, err
	}

	s.cfg.Logger.Info("snapshot file written", "to", s.cfg.To, "name", m.Name(), "index", m.Index)
	return m.TakenAt, dest.Prune(ctx, v.ClusterID, s.cfg.Keep, time.Now())
}

// recordResult records the result of an attempt. It logs only the first failure and the recovery.
func (s *Schedule) recordResult(last time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = last
	switch {
	case err == nil && s.reason != "":
		s.cfg.Logger.Info("scheduled snapshots have recovered", "to", s.cfg.To)
		s.reason, s.failingSince = "", time.Time{}
	case err != nil && s.reason == "":
		s.failingSince = time.Now()
		s.cfg.Logger.Error("failed to write snapshot file; retrying", "to", s.cfg.To, "reason", err)
	}
	if err != nil {
		s.reason = err.Error()
	}
}

// Impaired returns why and since when snapshots have been failing. The reason is empty if they are
// not.
func (s *Schedule) Impaired() (reason string, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason, s.failingSince
}

// Next describes the next snapshot and the time until it is due. ok is false unless this node is
// the leader.
func (s *Schedule) Next() (description string, in time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.IsZero() {
		return "", 0, false
	}
	return fmt.Sprintf("write a snapshot file to %s", s.cfg.To), max(0, time.Until(s.last.Add(s.cfg.Every))), true
}
