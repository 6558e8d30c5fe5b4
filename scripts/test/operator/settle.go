package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/test/machines"
)

// recentCrashes is the result of settle if its only problem is services that run, but are reported as crashing. After
// three restarts, as by power cuts, that lasts for five minutes. It has the processes of these services.
type recentCrashes []process

func (r recentCrashes) Error() string {
	var names []string
	for _, p := range r {
		names = append(names, p.ID+" of "+p.Service)
	}
	return "these processes run, but count as crashing: " + strings.Join(names, ", ")
}

// pollUntilSettled polls a second time if recent crashes were the only problem, and those services have not started
// again since. The last result alone would not show that, because a scheduled backup may just be running.
func pollUntilSettled(poll func(func() error) error, settle func() error) error {
	var since time.Time
	var restarted error
	watch := func() error {
		err := settle()
		var crashes recentCrashes
		if errors.As(err, &crashes) && since.IsZero() {
			since = time.Now()
		}
		for _, p := range crashes {
			if p.Started.After(since) {
				restarted = fmt.Errorf("a crashing service has started again: %s", p)
			}
		}
		return err
	}
	err := poll(watch)
	if err == nil {
		return nil
	}
	if !since.IsZero() && restarted == nil {
		err = poll(watch)
	}
	return errors.Join(err, restarted)
}

// clusterView returns the overview of the leader, and the action that runs commands there.
func (o *operator) clusterView() (a action, v api.Overview, err error) {
	for i, m := range o.Machines {
		if v, err = o.overview(m); err == nil && v.Status.Leader == m.Instance {
			return action{operator: o, owner: i}, v, nil
		}
	}
	return a, v, errors.Join(errors.New("no node is the leader"), err)
}

// repair undoes what the steps have left that only a user can undo. It returns an error if there was
// anything.
func (a action) repair(v api.Overview) error {
	var repairs []func()
	for i := range a.Machines {
		a.node = i
		switch a := a; nodeStatus(v, a.machine(i).Instance) {
		case fsm.NodeLeft:
			repairs = append(repairs, a.join)
		case fsm.NodeDraining:
			if !slices.ContainsFunc(v.Status.Pending, func(p api.Pending) bool { return strings.HasPrefix(p.What, "reboot node") }) {
				repairs = append(repairs, func() { a.orchctl("undrain", "", "node undrain "+a.machine(i).Instance) })
			}
		}
	}
	for _, a.project = range projects {
		if slices.ContainsFunc(v.Status.Impaired, func(i api.Impairment) bool {
			return i.What == api.RollbackImpairment && i.Subject == a.project
		}) {
			repairs = append(repairs, a.finishDataRollback)
		}
		if a.awaitsAccept() && a.checkOutdated() == nil { // any other alarm is false, and must stay
			repairs = append(repairs, a.acceptVolume)
		}
		for _, service := range services {
			a := a.on(service)
			s, exists := v.Services[a.name()]
			rolling := slices.ContainsFunc(v.Status.Services, func(s api.ServiceStatus) bool {
				return s.Name == a.name() && s.Rollout != nil && s.Rollout.Outcome == fsm.Rolling
			})
			switch {
			case s.Stopped && !s.Removing:
				repairs = append(repairs, func() { a.onService("start", "start $S --wait 0") })
			case !exists || s.Image == crashingImage && !rolling && !s.Removing: // it had no revision to return to
				repairs = append(repairs, func() {
					spec := a.spec(goodImage, a.newVersion(), false)
					a.onService("apply", "apply --yes --wait 0 -f - <<END\n"+spec+"END")
				})
			}
		}
	}
	for _, s := range v.Services {
		parent, name, isCopy := strings.Cut(s.Project, "-") // a preview, a rehearsal or an opened backup
		if isCopy && !s.Removing && a.stepsEnded.Load() && !strings.HasPrefix(name, "rehearsal-") {
			args := "-p " + parent + " preview rm " + name + " --yes --wait 0"
			repairs = append(repairs, func() { a.orchctl("preview-rm", s.Project, args) })
		}
	}
	for _, repair := range repairs {
		repair()
	}
	if len(repairs) > 0 {
		return errors.New("a node or a service is still drained, stopped, removed or being rolled back")
	}
	return nil
}

func (a action) join() {
	token, err := a.machine(0).Exec(a.ctx, "orchctl token rotate -q 2>/dev/null")
	if a.via = a.node; err == nil {
		a.orchctl("join", "", "join "+a.machine(0).IP+":7480 <<END\n"+token+"\nEND")
	}
}

// settle repairs, and returns what keeps the cluster from being healthy and idle.
func (o *operator) settle() error {
	a, v, err := o.clusterView()
	if err != nil {
		return err
	}
	problems := []error{a.repair(v)}
	note := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if v.Status.Votes.Able != len(o.Machines) {
		note("the votes are %+v", v.Status.Votes)
	}
	for _, p := range v.Status.Pending {
		if !strings.Contains(p.What, " job ") && p.Reason != "it is scheduled" {
			note("pending: %s: %s", p.What, p.Reason)
		}
	}
	for _, a.project = range projects {
		problems = append(problems, a.checkNoDeadline())
	}
	processes := o.listProcesses()
	var crashes recentCrashes
	for _, s := range v.Status.Services {
		running := slices.DeleteFunc(slices.Clone(processes), func(p process) bool {
			return !p.serves(s.Name) || time.Since(p.seen) > reportDelay
		})
		alive := len(running)
		runsAsDesired := alive == s.Desired && !s.Preview
		if s.State == api.StateCrashing && runsAsDesired && alive > 0 {
			crashes = append(crashes, running...)
		} else if s.State != api.StateHealthy || !runsAsDesired {
			note("%s is %s, with %d of %d processes: %s", s.Name, s.State, alive, s.Desired, s.Cause)
		}
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	for _, m := range o.Machines {
		problems = append(problems, o.checkNode(m))
	}
	if err := errors.Join(problems...); err != nil || len(crashes) == 0 {
		return err
	}
	return crashes
}

// checkNode returns an error unless a node reports no problem, and takes writes for both projects.
func (o *operator) checkNode(m *machines.Machine) error {
	var status api.Status
	problems := []error{o.get(m, "status", &status)}
	for _, i := range slices.DeleteFunc(status.Impaired, isTolerated) {
		problems = append(problems, fmt.Errorf("%s is impaired: %s: %s", m.Instance, i.What, i.Reason))
	}
	for _, project := range projects {
		problems = append(problems, o.writeRow(m, project, "web"))
	}
	return errors.Join(problems...)
}

// isTolerated reports whether an impairment only recalls a job's failed run, or comes from a busy host.
func isTolerated(i api.Impairment) bool {
	return i.What == "job" && strings.HasSuffix(i.Subject, "/report") || i.What == "slow disk"
}
