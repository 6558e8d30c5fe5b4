package storage

import (
	"context"
	"errors"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// countInterval is how far a volume can go back in time unnoticed.
	countInterval = 10 * time.Minute
	// countTimeout bounds the wait for a leader, and the writes of all markers.
	countTimeout = time.Minute
	// finalCountTimeout bounds how long the count delays a stop.
	finalCountTimeout = 2 * time.Second
	// catchUpWait is how long an 'orchctl run' on a node that has just started waits for the leader's counts.
	catchUpWait = 5 * time.Second
)

// countPeriodically raises the counts of this node's volumes as soon as it has any, and then each interval.
func (nv *Volumes) countPeriodically(ctx context.Context) error {
	for {
		wait := volumeInterval
		if nv.mayCount(nv.views.Committed()) {
			nv.count(ctx, countTimeout)
			wait = countInterval
		}
		if !backoff.Sleep(ctx, wait) {
			return nil
		}
	}
}

// CountBeforeStop raises the counts once more, so that every copy from before the stop is behind.
func (nv *Volumes) CountBeforeStop() {
	if nv.mayCount(nv.views.Committed()) {
		nv.count(context.Background(), finalCountTimeout)
	}
}

// mayCount is false on a clone that runs beside its original, whose markers would fall behind.
func (nv *Volumes) mayCount(v *fsm.State) bool {
	isCounted := func(r fsm.VolumeRecord) bool { return r.CountedBy(nv.Store.Node) }
	return v.AtLevel() >= fsm.IntegrityLevel && slices.ContainsFunc(v.Volumes, isCounted) && nv.isRegistered(v)
}

func (nv *Volumes) count(ctx context.Context, timeout time.Duration) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := nv.raiseCounts(limited); err != nil && ctx.Err() == nil {
		nv.log.Warn("skipped the count that detects older copies of this node's volumes", "reason", err)
	}
}

func (nv *Volumes) raiseCounts(ctx context.Context) error {
	if err := nv.peers.WaitCaughtUp(ctx); err != nil {
		return err
	}
	v := nv.views.Committed()
	if !nv.mayCount(v) {
		return nil
	}
	deadline, _ := ctx.Deadline()
	writes, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // the proposal needs the rest
	defer cancel()
	c, err := nv.Store.RaiseCounts(writes, v, time.Now())
	if len(c.Volumes) == 0 {
		return err
	}
	return errors.Join(err, nv.proposeUntilDecided(ctx, c))
}

// mayReport lets only the registered one of a clone and its original report whether a volume went back in time.
func (nv *Volumes) mayReport(v *fsm.State, report fsm.ReportVolumes) bool {
	isOutdated := func(f fsm.FoundDirectory) bool {
		r, _ := v.Volume(f.Key)
		return f.Outdated != nil || r.Outdated
	}
	return !slices.ContainsFunc(report.Directories, isOutdated) || nv.isRegistered(v)
}
