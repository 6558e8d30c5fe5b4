package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// repairAfter is when the operator starts to repair although commands still run, because they may be
// waiting for that. Most faults have ended by then.
const repairAfter = 45 * time.Second

// operator is one run on one lab.
type operator struct {
	*machines.Lab
	ctx         context.Context
	seed        uint64
	url         string    // where containers report
	stdout, log io.Writer // log also gets every command's output

	versions, rowNumbers atomic.Int64
	stepsEnded           atomic.Bool
	checkedUntil         time.Time
	keptRows             map[string]int       // how many of rows were present at the last check
	rewinds              map[string][]restore // by project; the volume that went back in time before this round
	power                sync.Mutex           // held from a power cut until its machines boot

	mu        sync.Mutex
	commands  []*command // of this round
	processes map[string]process
	rows      map[string][]row // by project; those that must be present
	counts    map[string]int
	failures  []string
}

func (o *operator) record(format string, args ...any) {
	fmt.Fprintf(o.log, "%s %s\n", clock(time.Now()), fmt.Sprintf(format, args...))
}

func (o *operator) print(format string, args ...any) {
	o.record(format, args...)
	fmt.Fprintf(o.stdout, "%s %s\n", clock(time.Now()), fmt.Sprintf(format, args...))
}

func (o *operator) count(check string, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts[check] += n
}

func (o *operator) fail(check, format string, args ...any) {
	if o.ctx.Err() != nil {
		return
	}
	text := check + ": " + fmt.Sprintf(format, args...)
	o.print("FAILED %s", text)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failures = append(o.failures, text)
}

func (o *operator) judge(check string, evaluated int, violations []string) {
	o.count(check, evaluated)
	for _, v := range violations {
		o.fail(check, "%s", v)
	}
}

func (o *operator) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-o.ctx.Done():
	}
}

func (o *operator) poll(f func() error) error {
	ctx, cancel := context.WithTimeout(o.ctx, patience)
	defer cancel()
	return testcluster.Poll(ctx, 2*time.Second, f)
}

// play runs the steps of a round, waits until the cluster has settled, and checks the history. It
// reports whether another round can follow.
func (o *operator) play(r round) bool {
	owners := map[string]int{}
	for _, project := range projects {
		v, _ := o.volume(o.Machines[0], project) // any machine will do without it
		owners[project] = max(0, slices.IndexFunc(o.Machines, func(m *machines.Machine) bool { return m.Instance == v.Node }))
	}
	o.prepareAccept(r, owners)
	o.commands = nil
	o.stepsEnded.Store(false)
	var steps sync.WaitGroup
	for _, s := range r {
		steps.Go(func() {
			o.sleep(s.delay)
			a := action{operator: o, step: s, owner: owners[s.project]}
			if fault, isFault := faults[s.op]; isFault {
				fault.run(a)
			} else {
				operations[s.op].run(a)
			}
		})
	}
	o.repairUntilDone(&steps)
	o.count("steps", len(r))
	o.checkClaims()
	settled := true
	if err := o.waitUntilSettled(); err != nil {
		load, _ := os.ReadFile("/proc/loadavg") // an overloaded host looks like a cluster that does not settle
		o.fail("the round did not settle", "%v (load of the host: %.17s)", err, load)
		settled = o.restartDaemons()
	} else {
		o.count(checkSettles, 1)
	}
	o.checkHistory(settled)
	return settled && o.ctx.Err() == nil
}

func (o *operator) repairUntilDone(steps *sync.WaitGroup) {
	done := make(chan struct{})
	go func() { steps.Wait(); close(done) }()
	for next := repairAfter; ; next = 5 * time.Second {
		select {
		case <-done:
			o.stepsEnded.Store(true)
			return
		case <-time.After(next):
			if a, v, err := o.clusterView(); err == nil {
				_ = a.repair(v) // settle reports what remains
			}
		}
	}
}

func (o *operator) waitUntilSettled() error {
	last := ""
	settle := func() error {
		err := o.settle()
		if err != nil && err.Error() != last {
			last = err.Error()
			o.record("not settled: %s", last)
		}
		return err
	}
	return pollUntilSettled(o.poll, settle)
}

// restartDaemons tries to bring back a cluster that has not settled, so that the run can go on.
func (o *operator) restartDaemons() bool {
	for _, m := range o.Machines {
		out, err := m.Exec(o.ctx, "orchctl status; orchctl ps -o wide; orchctl volume ls; docker ps -a; systemctl kill --kill-whom=main --signal QUIT orchd")
		o.record("%s before its orchd is restarted:\n%s %v", m.Instance, out, err)
	}
	return o.waitUntilSettled() == nil
}

func (o *operator) checkClaims() {
	judged, skipped, violations := checkClaims(o.commands)
	o.judge(checkExitCodes, len(judged), violations)
	for _, c := range judged {
		o.count("claims of "+c.op, 1)
	}
	for _, c := range skipped {
		o.count("claims that were skipped", 1)
		o.record("skipped the claim of %s: %v", c.line, c.disproof)
	}
}

// checkHistory checks the processes since the previous round, and the rows if the databases serve.
func (o *operator) checkHistory(settled bool) {
	now, byProject := time.Now(), map[string][]process{}
	for _, p := range o.listProcesses() {
		if p.Started.Before(now) {
			byProject[p.Project] = append(byProject[p.Project], p)
		}
	}
	for project, processes := range byProject {
		restores := announcedRestores(o.commands, project, now)
		n, violations := findOverlaps(processes, o.checkedUntil, restores)
		o.judge(checkWriters, n, violations)
		n, violations = findRepeatedRuns(processes, o.checkedUntil)
		o.judge(checkJobs, n, violations)
		if settled && slices.Contains(projects, project) {
			o.checkRows(project, restores)
		}
	}
	o.checkedUntil = now
}

func (o *operator) checkRows(project string, restores []restore) {
	o.mu.Lock()
	acknowledged := o.rows[project] // before the file is read
	o.rows[project] = nil
	o.mu.Unlock()
	var file string
	var history []api.DeploymentInfo
	if err := o.poll(func() (err error) {
		if file, err = o.readRows(o.Machines[0], project); err == nil {
			history, err = action{operator: o, step: step{project: project}}.history()
		}
		return err
	}); err != nil {
		o.fail(checkRows, "%v", err)
		return
	}
	rollbacks := slices.Concat(requestedDataRollbacks(o.commands, project, history), o.rewinds[project])
	restores = slices.Concat(restores, rollbacks)
	kept, lost := findLostRows(acknowledged, file, restores)
	o.count(checkRows, len(acknowledged)-o.keptRows[project])
	o.count("rows that a restore dropped as announced", len(acknowledged)-len(kept)-len(lost))
	if len(lost) > 0 {
		first, last := lost[0], lost[len(lost)-1]
		o.fail(checkRows, "%s lost %d rows, from %d (%s by %s) to %d (%s by %s); restores: %+v", project, len(lost),
			first.number, clock(first.synced), first.writer.ID, last.number, clock(last.synced), last.writer.ID, restores)
	}
	if len(rollbacks) > 0 { // rows that have returned are missing from the copies in between, which may yet be restored
		kept = slices.DeleteFunc(kept, func(r row) bool { return r.mayBeDropped(restores) })
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rows[project], o.keptRows[project] = append(kept, o.rows[project]...), len(kept)
}
