package main

import (
	"errors"
	"slices"
	"strings"
)

// variableChanges are all that may change a variable which has been rolled out.
var variableChanges = []string{"env", "env-rollback", "env-cp", "snapshot-restore"}

// setMark sets the variable MARK, or unsets it if mark is empty.
func (a action) setMark(mark string) *command {
	args := "env set MARK=" + mark
	if mark == "" {
		args = "env unset MARK"
	}
	c := a.onService("env", args+" --service $S"+wait)
	a.claimMark(c, mark)
	return c
}

// claimMark checks an env command, unless the service is stopped or absent.
func (a action) claimMark(c *command, mark string) {
	if !strings.Contains(c.output, "gets the change when") {
		a.claim(c, updatesAndStops, func() error {
			return a.runsOnly(c, func(p process) bool { return p.Mark == mark })
		})
	}
}

// withNewMark calls then once a new value of MARK is known to run.
func (a action) withNewMark(then func(a action, mark string)) {
	mark := a.newVersion()
	if c := a.next().setMark(mark); c.isProven() {
		then(a.after(c), mark)
	}
}

func (a action) rollBackVariable(mark string) {
	if a.next().setMark(a.newVersion()).isProven() {
		a.claimMark(a.onProject("env-rollback", "env rollback"+wait), mark)
	}
}

func (a action) copyVariable(mark string) {
	to := services[1-slices.Index(services, a.service)]
	a.on(to).claimMark(a.onProject("env-cp", "env cp "+a.service+" "+to+wait), mark)
}

// keepVariable removes the service, or with node 1 or 2 all of its project, and applies it again.
func (a action) keepVariable(mark string) {
	if a.node == 0 {
		a.remove()
	} else {
		a.down()
	}
	version := a.newVersion()
	c := a.next().onService("apply-kept", "apply --yes"+wait+" -f - <<END\n"+a.spec(goodImage, version, false)+"END")
	hasVersion := func(p process) bool { return p.Version == version }
	if !a.ranBy(c.end, hasVersion) {
		a.claim(c, updatesAndStops, func() error { return a.runsVersion(c, version, false) })
		return
	}
	a.claim(c, variableChanges, func() error {
		if a.ranBy(c.end, func(p process) bool { return hasVersion(p) && p.Mark != mark }) {
			return errors.New("the service has started without MARK=" + mark)
		}
		return nil
	})
}

// down counts as the command remove, because it undoes the same claims.
func (a action) down() {
	c := a.onProject("remove", "down --yes"+wait)
	a.claim(c, slices.Concat(applies, nodeFaults), func() error {
		all := func(process) bool { return true }
		return errors.Join(a.noneRuns(c, a.project+"-db", all), a.noneRuns(c, a.project+"-web", all))
	})
}
