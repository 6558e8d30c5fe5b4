package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// atomicArgs apply a database that works with a web service that crashes. The deployment's reason is the version.
// Its wait is shorter than patience, because after an interruption the cluster may only roll back at that deadline.
func (a action) atomicArgs(version string) string {
	file := a.on("db").spec(goodImage, version, false) + "---\n" + a.on("web").spec(crashingImage, version, false)
	return "apply --yes --atomic --why " + version + " --wait 2m -f - <<END\n" + file + "END"
}

func (a action) applyAtomic() {
	version := a.newVersion()
	a.claimAtomic(a.onProject("apply-atomic", a.atomicArgs(version)), version)
}

func (a action) claimAtomic(c *command, version string) {
	a.claim(c, updatesAndStops, func() error { return errors.New("web cannot have become healthy") })
	if c.code == 1 && strings.Contains(c.output, "was rolled back to deployment") {
		c.verify(updatesAndStops, func() error {
			return a.on("db").runsOnly(c, func(p process) bool { return p.Version != version })
		})
	}
}

// killAtomic kills orchctl as soon as its deployment has begun, and expects the cluster to roll back.
func (a action) killAtomic() {
	const killed = 128 + 9
	version := a.newVersion()
	a.killWhen = fmt.Sprintf(`%sprojects/%s/deployments | grep -qE '"why": ?"%s"'`, curlAPI, a.project, version)
	c := a.onProject("atomic-killed", a.atomicArgs(version))
	if c.code != killed {
		a.claimAtomic(c, version)
		return
	}
	c.verify(updatesAndStops, func() error { return a.awaitAtomicRollback(version) })
}

func (a action) awaitAtomicRollback(version string) error {
	var d api.DeploymentInfo
	if err := a.poll(func() (err error) {
		d, err = a.findDeployment(func(d api.DeploymentInfo) bool { return d.Why == version })
		if !d.Deadline.IsZero() {
			return fmt.Errorf("deployment %d still has the deadline %s", d.Number, clock(d.Deadline))
		}
		return err
	}); err != nil {
		return err
	}
	if d.RollbackType() != fsm.RollbackAfterFailure {
		return fmt.Errorf("the cluster has not rolled back: %+v", d)
	}
	return a.poll(func() error {
		now := &command{start: time.Now(), end: time.Now()}
		return a.on("db").runsOnly(now, func(p process) bool { return p.Version != version })
	})
}

// checkNoDeadline returns an error while the cluster has yet to finish an interrupted --atomic.
func (a action) checkNoDeadline() error {
	d, err := a.findDeployment(func(d api.DeploymentInfo) bool { return !d.Deadline.IsZero() })
	if d.Number != 0 {
		return fmt.Errorf("--atomic may yet roll back deployment %d of %s", d.Number, a.project)
	}
	return err
}
