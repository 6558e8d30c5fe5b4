package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// tasks has the commands run that come before a roll-out.
func (t *term) tasks(ctx context.Context) error {
	return t.every(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		return t.cfg.Interval, t.do(ctx, planTasks(t.views.View(), t.cfg.Now()))
	})
}

// planTasks begins the command of each build that waits for it, as soon as some node has its image,
// and anew where the node that ran it is lost. So it does for a revision that has failed and stays:
// that may still become good, but not without its command.
func planTasks(v *fsm.State, now int64) []Action {
	var plan []Action
	var p *placing
	for _, sv := range v.Services {
		newest := sv.Newest()
		if sv.Removing || sv.Stopped || !sv.Unprepared() || !supplyOf(v, sv, now).some {
			continue
		}
		c := fsm.BeginTask{Service: sv.Name, Build: newest.Build, Reason: fmt.Sprintf("revision %d", newest.Number)}
		if sv.Task.Build == newest.Build {
			n, ok := v.Node(sv.Task.Node)
			if sv.Task.Phase != fsm.Running || ok && !gone(n.Status) {
				continue
			}
			c.Attempt, c.Reason = sv.Task.Attempt, fmt.Sprintf("node %s was lost with it", sv.Task.Node)
		}
		if p == nil {
			p = newPlacing(v)
		}
		if node, ok := taskNode(v, sv, p); ok {
			c.Node = node
			plan = append(plan, Action{c, c.Reason})
		}
	}
	return bounded(plan)
}

// taskNode is where a command runs: beside the data of its service, where that has some.
func taskNode(v *fsm.State, sv fsm.Service, p *placing) (string, bool) {
	if len(sv.Spec.Volumes) > 0 && len(v.VolumesOf(sv.Spec, 0)) == 0 {
		for _, row := range v.Rows(sv.Name) {
			n, _ := v.Node(row.Node)
			return row.Node, running(n)
		}
	}
	task := slot{spec: sv.Spec, standIn: true}
	if rows := v.Rows(sv.Name); len(rows) > 0 && len(sv.Spec.Volumes) > 0 {
		task.beside = rows[0].Node // where a volume that the update adds belongs
	}
	former, blocked := formerNodes(v, sv)
	if blocked != "" {
		return "", false
	}
	if len(former) > 0 {
		task.beside = former[0]
	}
	return p.nodeFor(task)
}

// untasked says why the newest build of a service does not begin yet; empty where it may.
func untasked(sv fsm.Service) string {
	switch {
	case !sv.Unprepared():
		return ""
	case sv.Task.Build != sv.Newest().Build:
		return "its command under before: is about to run"
	case sv.Task.Phase == fsm.Running:
		return fmt.Sprintf("its command under before: runs on %s", sv.Task.Node)
	}
	return "its command under before: failed: " + orNothing(sv.Task.Reason)
}
