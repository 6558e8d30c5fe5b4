package main

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/test/machines"
)

var powerCuts = []string{"power-cut", "power-cut-all"}

// cutPower drops the unsynced writes of machines, and boots them at the step's limit.
func (a action) cutPower(targets ...*machines.Machine) {
	a.power.Lock()
	defer a.power.Unlock()
	start := time.Now()
	if err := a.poll(func() error {
		if err := machines.CutPower(a.ctx, targets, func() {}); err != nil {
			// The machine may be rebooting. With ErrExited in the chain, poll would give up.
			return errors.New(errors.Join(err, a.boot(targets)).Error())
		}
		return nil
	}); err != nil {
		a.fail("operator", "%s: %v", a.step, err)
		return
	}
	a.count(fmt.Sprintf("power cuts of %d of %d machines", len(targets), len(a.Machines)), 1)
	c := &command{op: a.op, via: targets[0], line: "(fault)", start: start}
	a.begin(c)
	a.sleep(a.limit)
	if err := a.boot(targets); err != nil {
		a.fail("operator", "boot after %s: %v", a.step, err)
	}
	a.finish(c, 0, "")
}

func (o *operator) boot(targets []*machines.Machine) error {
	var boots errgroup.Group
	for _, m := range targets {
		boots.Go(func() error { return o.poll(func() error { return m.Start(o.ctx) }) })
	}
	return boots.Wait()
}
