package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
)

// reportDelay is how long a claim waits for the reports of processes that should have ended.
const reportDelay = 1500 * time.Millisecond

// errUnreadable means that a claim could not be checked.
var errUnreadable = errors.New("the node does not respond")

// outageEffect is a disproof that a power cut can explain: which processes run, who leads, or a node that is down.
// What the cluster has stored must outlive a cut.
type outageEffect struct{ error }

// isOutageEffect reports whether err has no other part.
func isOutageEffect(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(part error) bool { return !isOutageEffect(part) })
	}
	_, ok := err.(outageEffect)
	return ok
}

// claim checks what a command has claimed with exit code 0. checkClaims judges the result when the
// round has ended, and all overlapping commands are known.
func (a action) claim(c *command, undoneBy []string, check func() error) {
	if c.code == 0 {
		c.verify(undoneBy, check)
	}
}

// verify is claim for any exit code.
func (c *command) verify(undoneBy []string, check func() error) {
	c.undoneBy, c.disproof = undoneBy, check()
	c.checked = time.Now()
}

// isProven reports whether the command's claim has been checked, and was true.
func (c *command) isProven() bool { return !c.checked.IsZero() && c.disproof == nil }

func (a action) claimState(c *command, undoneBy []string, holds func(api.Overview) bool) {
	a.claim(c, undoneBy, func() error {
		v, err := a.overview(c.via)
		if err == nil && !holds(v) {
			return fmt.Errorf("the leader is %s, the nodes are %+v, and the services %+v", v.Status.Leader, v.Status.Nodes, v.Services)
		}
		return err
	})
}

// runsOnly checks that the service has had a wanted process, and has no other since the command ended.
func (a action) runsOnly(c *command, wanted func(process) bool) error {
	return errors.Join(a.noneRuns(c, a.name(), func(p process) bool { return !wanted(p) }), a.someRan(c, a.name(), wanted))
}

func (a action) runsVersion(c *command, version string, migrated bool) error {
	isMigration := func(p process) bool { return p.Role == "migrate" && p.Version == version && p.finished }
	if migrated && !a.ranBy(c.end, isMigration) {
		return errors.New("the migration has not finished")
	}
	return a.runsOnly(c, func(p process) bool { return p.Version == version })
}

func (a action) runsRevision(c *command, revision string) error {
	version, err := a.versionOf(c, revision)
	if err != nil {
		return err
	}
	return a.runsVersion(c, version, false)
}

func (a action) versionOf(c *command, revision string) (string, error) {
	spec, err := c.via.Exec(a.ctx, "orchctl -p '' get "+a.name()+" --revision "+revision)
	if err != nil {
		return "", errors.Join(errUnreadable, err)
	}
	return (&command{output: spec}).find(`VERSION: "(\d+)"`), nil
}

// noneRuns checks that no matching process of a service was alive after the command.
func (a action) noneRuns(c *command, service string, match func(process) bool) error {
	a.sleep(time.Until(c.end.Add(reportDelay)))
	for _, p := range a.listProcesses() {
		if p.serves(service) && p.seen.After(c.end) && match(p) {
			return outageEffect{fmt.Errorf("%s still runs", p)}
		}
	}
	return nil
}

// someRan checks that a matching process of a service was alive during the command. It may be
// paused for a copy right afterwards.
func (a action) someRan(c *command, service string, match func(process) bool) error {
	a.sleep(time.Until(c.end.Add(reportDelay)))
	if !a.ranBy(c.end, func(p process) bool { return p.serves(service) && p.seen.After(c.start) && match(p) }) {
		return outageEffect{fmt.Errorf("%s had no such process", service)}
	}
	return nil
}

func (o *operator) ranBy(t time.Time, match func(process) bool) bool {
	return slices.ContainsFunc(o.listProcesses(), func(p process) bool { return p.Started.Before(t) && match(p) })
}

// lasting are the commands and faults whose effect goes on after they have succeeded.
var lasting = slices.Concat(nodeFaults, []string{"stop", "remove", "drain", "leave", "snapshot-restore", "full-disk"})

// mayUndo reports whether other may have made the claim of c false.
func mayUndo(other, c *command) bool {
	if c.first != nil && c.first == other.first {
		return false
	}
	includes := func(a, b string) bool { return a == "" || a == b || strings.HasPrefix(b, a+"-") }
	sameObject := includes(other.object, c.object) || includes(c.object, other.object)
	if other == c || !sameObject {
		return false
	}
	if !slices.Contains(c.undoneBy, other.op) || !other.start.Before(c.checked) {
		return false
	}
	overlaps := other.end.Add(rejoinTime).After(c.start)
	if errors.Is(c.disproof, errCopyUnreadable) {
		goesOn := other.code != 0 && slices.Contains(nodeChanges, other.op)
		return overlaps || goesOn
	}
	if slices.Contains(powerCuts, other.op) {
		return overlaps && isOutageEffect(c.disproof)
	}
	overBefore := other.end.Before(cmp.Or(c.first, c).start) && other.code == 0 && !slices.Contains(lasting, other.op)
	return !overBefore
}

// checkClaims judges the claims of a round. One that has held counts even if others overlapped.
func checkClaims(commands []*command) (judged, skipped []*command, violations []string) {
	for _, c := range commands {
		switch {
		case c.checked.IsZero():
		case c.disproof == nil:
			judged = append(judged, c)
		case errors.Is(c.disproof, errUnreadable) || slices.ContainsFunc(commands, func(other *command) bool { return mayUndo(other, c) }):
			skipped = append(skipped, c)
		default:
			judged = append(judged, c)
			violations = append(violations,
				fmt.Sprintf("%s exited with %d at %s, but %v", c.line, c.code, clock(c.end), c.disproof))
		}
	}
	return judged, skipped, violations
}
