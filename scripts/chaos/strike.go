package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/scripts/chaos/observed"
	"orch/scripts/machines"
)

// moment is the beginning of a step, or its end.
type moment struct {
	at time.Duration
	do func() error
}

// carryOut makes the faults of a schedule and mends them, each at its time. What was struck is
// mended whatever happens.
func (r *run) carryOut(steps []Step) (err error) {
	var all []moment
	mends := make([][]func() error, len(steps))
	var unmended error
	mend := func(i int) {
		for _, f := range mends[i] {
			unmended = errors.Join(unmended, f())
		}
		mends[i] = nil
	}
	defer func() {
		for i := range steps {
			mend(i)
		}
		r.coming.Wait()
		err = errors.Join(err, unmended)
	}()
	for i, s := range steps {
		all = append(all, moment{s.At, func() error {
			hit, err := r.hit(s.On)
			for _, m := range hit {
				undo, failed := r.strike(s.Fault, m)
				mends[i], err = append(mends[i], undo), errors.Join(err, failed)
			}
			return err
		}})
		if s.Fault.mend != nil {
			all = append(all, moment{s.At + s.For, func() error { mend(i); return nil }})
		}
	}
	slices.SortStableFunc(all, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	for _, m := range all {
		r.pause(m.at - time.Duration(now()-r.record.Began)*time.Microsecond)
		if err := cmp.Or(r.ctx.Err(), m.do()); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) hit(t Target) ([]*machines.Machine, error) {
	switch t {
	case Everyone:
		return r.Machines, nil
	case Leader:
		m, err := r.leader()
		if err != nil {
			return nil, err
		}
		return []*machines.Machine{m}, nil
	}
	return []*machines.Machine{r.targets[t]}, nil
}

// strike makes a fault, and returns what mends it.
func (r *run) strike(f Fault, m *machines.Machine) (mend func() error, err error) {
	r.say("%5.1f s  %s: %s", r.since(), m.Instance, f.Name)
	b := Blow{Fault: f.Name, Node: m.Instance, IP: m.IP, Lost: f.Lost, Ends: f.Ends, Hangs: f.Hangs, Presses: f.Presses, Overloads: f.Overloads, From: now()}
	err = f.strike(m, r.ctx)
	b.Struck = now()
	if f.timed && err == nil {
		var text string
		if text, err = m.Do(r.ctx, "cat "+stopwatch); err == nil {
			_, err = fmt.Sscan(text, &b.From, &b.Done)
			b.Struck = b.Done + felt.Microseconds()
		}
	}
	r.mu.Lock()
	if f.writes {
		r.record.Writes = append(r.record.Writes, observed.Write{At: b.From, Why: f.Name})
	}
	i := len(r.record.Strikes)
	r.record.Strikes = append(r.record.Strikes, b)
	r.mu.Unlock()
	if f.Lost {
		r.leave(m.IP, true)
	}
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), settled)
		defer cancel()
		if f.mend == nil {
			return nil
		}
		began := now()
		failed := f.mend(m, ctx)
		r.mu.Lock()
		r.record.Strikes[i].Mending, r.record.Strikes[i].Mended = began, now()
		r.mu.Unlock()
		r.say("%5.1f s  %s: mended%s", r.since(), m.Instance, said(failed))
		if f.Lost {
			r.coming.Go(func() { r.comeBack(m, i) })
		}
		return failed
	}, err
}

func said(err error) string {
	if err == nil {
		return ""
	}
	return ", or not: " + err.Error()
}
