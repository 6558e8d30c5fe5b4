package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// recentDeployment is for how long a deployment is named as a possible cause.
const recentDeployment = time.Hour

// change is a deployment, a removal or a revision that an alert names. The zero value is none.
type change struct {
	name string
	at   int64 // timestamp, ms
}

func revisionChange(r fsm.Revision) change { return change{fmt.Sprintf("revision %d", r.Number), r.At} }

func deploymentChange(project string, d fsm.Deployment) change {
	if d.IsRemoval() {
		return change{fmt.Sprintf("the removal of %s from %s", strings.Join(d.Dropped, ", "), project), d.At}
	}
	return change{fmt.Sprintf("deployment %d of %s", d.Number, project), d.At}
}

// isBefore includes the second of the onset, which is not known more exactly.
func (c change) isBefore(onset time.Time) bool { return c.at/1000 <= onset.Unix() }

// describe returns the beginning of a sentence, or "".
func (c change) describe(now int64) string {
	if c == (change{}) {
		return ""
	}
	age := time.Duration(now-c.at) * time.Millisecond
	return fmt.Sprintf("%s began %s ago; ", c.name, appspec.FormatDuration(max(age.Round(time.Minute), time.Minute)))
}

// projectDeployments returns the history of a service's project, oldest first.
func projectDeployments(v *fsm.State, sv fsm.Service) []fsm.Deployment {
	if sv.Spec.Project == "" {
		return nil
	}
	return v.History(sv.Spec.Project).Deployments
}

// changeBefore returns the last change before a problem began, if that is recent.
func changeBefore(v *fsm.State, sv fsm.Service, onset time.Time, now int64) change {
	mayBeCause := func(c change) bool { return c.isBefore(onset) && now-c.at <= recentDeployment.Milliseconds() }
	for _, d := range slices.Backward(projectDeployments(v, sv)) {
		if c := deploymentChange(sv.Spec.Project, d); mayBeCause(c) {
			return c
		}
	}
	for _, r := range slices.Backward(sv.Revisions) {
		if c := revisionChange(r); mayBeCause(c) {
			return c
		}
	}
	return change{}
}

// latestRollout returns the change that gave a service its newest revision.
func latestRollout(v *fsm.State, sv fsm.Service) change {
	madeIt := func(s fsm.DeployedService) bool {
		return s.Name == sv.Name && s.Changed && s.Rollout == sv.Newest().Number
	}
	for _, d := range slices.Backward(projectDeployments(v, sv)) {
		if slices.ContainsFunc(d.Services, madeIt) {
			return deploymentChange(sv.Spec.Project, d)
		}
	}
	return revisionChange(sv.Newest())
}

// crashingRolloutAt returns when the latest rollout began, if it succeeded and a container has crashed since.
// Otherwise it returns 0.
func crashingRolloutAt(v *fsm.State, sv fsm.Service) int64 {
	r := sv.Newest()
	crashed := func(row fsm.Container) bool { return row.Restarts.At > r.Ended && !row.Restarts.Clean }
	if r.Outcome == fsm.Good && slices.ContainsFunc(v.Rows(sv.Name), crashed) {
		return r.At
	}
	return 0
}
