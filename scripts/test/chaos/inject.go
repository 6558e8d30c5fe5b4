package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
)

// scheduledAction is the injection or the revert of a step.
type scheduledAction struct {
	at time.Duration
	do func() error
}

// runSchedule injects and reverts the faults of a schedule at their times. It always reverts what
// it has injected, even after an error.
func (r *caseRun) runSchedule(steps []Step) (err error) {
	var all []scheduledAction
	reverts := make([][]func() error, len(steps))
	var revertErr error
	revert := func(i int) {
		for _, f := range reverts[i] {
			revertErr = errors.Join(revertErr, f())
		}
		reverts[i] = nil
	}
	defer func() {
		for i := range steps {
			revert(i)
		}
		r.resuming.Wait()
		err = errors.Join(err, revertErr)
	}()
	for i, s := range steps {
		all = append(all, scheduledAction{s.At, func() error {
			targets, err := r.resolveTarget(s.On)
			for _, m := range targets {
				undo, failed := r.injectFault(s.Fault, m)
				reverts[i], err = append(reverts[i], undo), errors.Join(err, failed)
			}
			return err
		}})
		if s.Fault.revert != nil {
			all = append(all, scheduledAction{s.At + s.For, func() error { revert(i); return nil }})
		}
	}
	slices.SortStableFunc(all, func(a, b scheduledAction) int { return cmp.Compare(a.at, b.at) })
	for _, m := range all {
		r.pause(m.at - time.Duration(nowMicros()-r.record.Began)*time.Microsecond)
		if err := cmp.Or(r.ctx.Err(), m.do()); err != nil {
			return err
		}
	}
	return nil
}

func (r *caseRun) resolveTarget(t Target) ([]*machines.Machine, error) {
	switch t {
	case AllMachines:
		return r.Machines, nil
	case redisMachine:
		return r.findRedis()
	case Leader:
		m, err := r.waitForLeader()
		if err != nil {
			return nil, err
		}
		return []*machines.Machine{m}, nil
	}
	return []*machines.Machine{r.targets[t]}, nil
}

// injectFault injects a fault and returns a function that reverts it.
func (r *caseRun) injectFault(f Fault, m *machines.Machine) (revert func() error, err error) {
	r.logf("%5.1f s  %s: %s", r.elapsedSeconds(), m.Instance, f.Name)
	injection := Injection{Fault: f.Name, Node: m.Instance, IP: m.IP, MachineLost: f.MachineLost, KillsContainers: f.KillsContainers,
		Hangs: f.Hangs, AddsLoad: f.AddsLoad, Overloads: f.Overloads, DropsRequests: f.DropsRequests,
		Impairs: f.Impairs, From: nowMicros()}
	err = f.inject(m, r.ctx)
	injection.Injected = nowMicros()
	if f.timed && err == nil {
		var text string
		if text, err = m.Exec(r.ctx, "cat "+stopwatchFile); err == nil {
			_, err = fmt.Sscan(text, &injection.From, &injection.Done)
			injection.Injected = injection.Done + effectDelay.Microseconds()
		}
	}
	if f.recorded && err == nil {
		injection.Output, err = m.Exec(r.ctx, "cat "+outputFile)
	}
	r.mu.Lock()
	if f.writesLedger {
		r.record.Writes = append(r.record.Writes, observed.Write{At: injection.From, Why: f.Name})
	}
	i := len(r.record.Injections)
	r.record.Injections = append(r.record.Injections, injection)
	r.mu.Unlock()
	if f.MachineLost {
		r.setLost(m.IP, true)
	}
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), readyTimeout)
		defer cancel()
		if f.revert == nil {
			return nil
		}
		began := nowMicros()
		revertErr := f.revert(m, ctx)
		r.mu.Lock()
		r.record.Injections[i].Reverting, r.record.Injections[i].Reverted = began, nowMicros()
		r.mu.Unlock()
		r.logf("%5.1f s  %s: reverted%s", r.elapsedSeconds(), m.Instance, errorSuffix(revertErr))
		if f.MachineLost {
			r.resuming.Go(func() { r.resumeClients(m, i) })
		}
		return revertErr
	}, err
}

func errorSuffix(err error) string {
	if err == nil {
		return ""
	}
	return " with error: " + err.Error()
}
