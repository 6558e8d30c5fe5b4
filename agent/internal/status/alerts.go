package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/notify"
	"orch/agent/stats"
	"orch/fsm"
)

const (
	// minFailures keeps a few errors of a quiet service from making it failing.
	minFailures = 10
	// recentDeployment is for how long a deployment is named as a possible cause.
	recentDeployment = time.Hour
)

// requestAlerts is the one rule for whether a service is failing or slow. nodes has the measurements of
// the nodes that responded.
func requestAlerts(
	v *fsm.State, sv fsm.Service, nodes map[string]api.Measurements, now int64,
) (failing, slow *api.RequestAlert) {
	if sv.Stopped || sv.Removing || sv.Spec.Protocol == fsm.TCP || v.IsPreview(sv.Spec.Project) {
		return nil, nil
	}
	var sum stats.RecentRequests
	for _, node := range nodes {
		recent := node.Requests[sv.Name]
		sum.Requests += recent.Requests
		sum.Failed, sum.Slow = addProblems(sum.Failed, recent.Failed), addProblems(sum.Slow, recent.Slow)
	}
	share := func(p stats.RecentProblems) float64 { return float64(p.Count) / float64(max(sum.Requests, p.Count, 1)) }
	alert := func(p stats.RecentProblems, what, flag string) *api.RequestAlert {
		minutes := (max(0, now/1000-p.Since)/600 + 2) * 10
		return &api.RequestAlert{
			Count: p.Count, Requests: sum.Requests, Since: time.Unix(p.Since, 0).UTC(),
			Reason: fmt.Sprintf("%.3g%% of its requests %s in the last 2 minutes (%d of %d)",
				100*share(p), what, p.Count, sum.Requests),
			Advice: fmt.Sprintf("%ssee 'orchctl requests %s %s --since %dm'",
				lastDeployment(v, sv, now), sv.Name, flag, minutes),
		}
	}
	if limit := sv.Spec.Alert.ErrorShare(); limit > 0 && sum.Failed.Count >= minFailures && share(sum.Failed) >= limit {
		failing = alert(sum.Failed, "failed", "--failed")
	}
	if limit := sv.Spec.Alert.MaxP95(); limit > 0 && share(sum.Slow) > stats.SlowShare {
		slow = alert(sum.Slow, "took over "+fsm.FormatDuration(limit), "--slow")
	}
	return failing, slow
}

func addProblems(sum, p stats.RecentProblems) stats.RecentProblems {
	if p.Count > 0 && (sum.Count == 0 || p.Since < sum.Since) {
		sum.Since = p.Since
	}
	sum.Count += p.Count
	return sum
}

// lastDeployment returns the beginning of a sentence, or "" if nothing was deployed lately.
func lastDeployment(v *fsm.State, sv fsm.Service, now int64) string {
	what, at := fmt.Sprintf("revision %d", sv.Newest().Number), sv.Newest().At
	d := v.History(sv.Spec.Project).Latest()
	if d.Number > 0 && sv.Spec.Project != "" && now-d.At <= recentDeployment.Milliseconds() {
		what, at = fmt.Sprintf("deployment %d of %s", d.Number, sv.Spec.Project), d.At
	}
	age := time.Duration(now-at) * time.Millisecond
	if age > recentDeployment {
		return ""
	}
	return fmt.Sprintf("%s began %s ago; ", what, fsm.FormatDuration(max(age.Round(time.Minute), time.Minute)))
}

// warningNotes returns the nodes' warnings for the status.
func warningNotes(nodes map[string]api.Measurements) (notes []fsm.CodedNote) {
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		for _, w := range nodes[node].Warnings {
			subjects := []fsm.Cause{{Node: node, Service: w.Service}}
			notes = append(notes, fsm.NewNotes(w.Code, subjects, w.Reason+"; "+w.Advice)...)
		}
	}
	return notes
}

// measuredProblems returns the failing and slow services, and the nodes' warnings, for notifications.
func measuredProblems(v *fsm.State, nodes map[string]api.Measurements, now int64) (out []notify.Problem) {
	for _, sv := range v.Services {
		add := func(state string, a *api.RequestAlert) {
			if a != nil {
				summary := fmt.Sprintf("service %s is %s since %s: %s",
					sv.Name, state, a.Since.Format("15:04 MST"), a.Reason)
				out = append(out, notify.Problem{Key: state + ":" + sv.Name, Summary: summary, Advice: a.Advice})
			}
		}
		failing, slow := requestAlerts(v, sv, nodes, now)
		add("failing", failing)
		add("slow", slow)
	}
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		for _, w := range nodes[node].Warnings {
			key := fmt.Sprintf("%s:%s@%s", w.Code, w.Subject, node)
			out = append(out, notify.Problem{Key: key, Node: node, Summary: w.Reason, Advice: w.Advice})
		}
	}
	return out
}
