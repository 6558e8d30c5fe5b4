package status

import (
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// jobLateAfter is how long a due run may wait before that is a problem. It allows for a rollout or
// the move of a volume.
const jobLateAfter = 5 * time.Minute

// impairedJobs reports the jobs whose last run failed, and those that cannot run.
func impairedJobs(v *fsm.State, wall time.Time) (out []api.Impairment) {
	for _, sv := range v.Services {
		for _, j := range sv.Jobs {
			name := sv.Name + "/" + j.Name
			if _, declared := sv.Spec.Jobs[j.Name]; declared && j.Failure.ID != 0 {
				out = append(out, api.Impairment{
					What: "job", Subject: name,
					Reason: fmt.Sprintf("%s failed on %s: %s", name, j.Failure.Node, j.Failure.Reason), Since: time.UnixMilli(j.Failure.At),
					Meaning: fmt.Sprintf("this is shown until a run succeeds; see 'orchctl job logs %s', and try again with 'orchctl job run %[1]s'", name),
				})
			}

			run, active := j.ActiveRun()
			node, _ := v.Node(run.Node)
			due, scheduled := time.UnixMilli(j.Next), j.Next != 0 && (active || !sv.Spec.Jobs[j.Name].Suspend)
			if active {
				due = time.UnixMilli(run.At)
			}

			switch {
			case run.Status == fsm.JobRunning && node.Status == fsm.NodeDead:
				out = append(out, api.Impairment{
					What: "job", Subject: name + "/lost",
					Reason: fmt.Sprintf("%s may still be running on %s, which is dead", name, node.ID), Since: time.UnixMilli(node.Since),
					Meaning: fmt.Sprintf("the next run waits, so that the two do not overlap; start the node again, or remove it with 'orchctl node rm %s' if it is permanently lost", node.ID),
				})
			case run.Status != fsm.JobRunning && sv.JobWanted(j.Name) && scheduled && wall.Sub(due) >= jobLateAfter:
				if obstacle := control.JobObstacle(v, sv, j.Name); obstacle != "" {
					out = append(out, api.Impairment{
						What: "job", Subject: name + "/overdue",
						Reason: fmt.Sprintf("%s is overdue: %s", name, obstacle), Since: due,
						Meaning: "it runs once as soon as that has changed",
					})
				}
			}
		}
	}

	return out
}

// pendingJobs lists the requested runs that cannot start yet, and the runs on draining nodes.
func pendingJobs(v *fsm.State) (out []control.Pending) {
	for _, sv := range v.Services {
		for _, j := range sv.Jobs {
			run, _ := j.ActiveRun()
			if n, _ := v.Node(run.Node); n.Leaving() {
				out = append(out, control.Pending{What: "finish job " + sv.Name + "/" + j.Name,
					Reason: fmt.Sprintf("it is %s on %s, which is draining; wait for it before you shut the node down", run.Status, n.ID),
					Cause:  fsm.Cause{Code: "finish-job", Service: sv.Name, Job: j.Name, Node: n.ID}})
			}

			if j.Request == "" || !sv.JobWanted(j.Name) {
				continue
			}

			if obstacle := control.JobObstacle(v, sv, j.Name); obstacle != "" {
				out = append(out, control.Pending{What: "run job " + sv.Name + "/" + j.Name, Reason: obstacle,
					Cause: fsm.Cause{Code: "run-job", Service: sv.Name, Job: j.Name}})
			}
		}
	}

	return out
}
