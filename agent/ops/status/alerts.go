package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/ops/notify"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// minFailures keeps a few errors of a quiet service from making it failing.
	minFailures = 10
	// judgeRolloutAfter is how long after its end a rollout has had enough requests to be judged by them alone.
	judgeRolloutAfter = time.Minute
)

// requestAlerts reports whether a service is failing or slow. nodes has the measurements of the nodes that responded.
func requestAlerts(
	v *fsm.State, sv fsm.Service, nodes map[string]api.Measurements, now int64,
) (failing, slow *api.RequestAlert) {
	failing, slow = alertsOfWindow(v, sv, nodes, now)
	if failing == nil && slow == nil {
		return nil, nil
	}

	stillFailing, stillSlow := judgeRequests(v, sv, nodes, now, func(m api.Measurements) nodeRequests {
		return requestsSinceRollout(m, sv.Name)
	})
	if failing != nil && stillFailing == nil && wasReplacedAfter(sv, failing.Since, now) {
		failing = nil
	}
	if slow != nil && stillSlow == nil && wasReplacedAfter(sv, slow.Since, now) {
		slow = nil
	}

	return failing, slow
}

// wasReplacedAfter reports whether a rollout that began after a problem has replaced all containers, so recently that
// the window still has their requests.
func wasReplacedAfter(sv fsm.Service, onset time.Time, now int64) bool {
	replaces := false
	for i, r := range sv.Revisions {
		if i == 0 || revisionChange(r).isBefore(onset) {
			continue
		}

		replaces = replaces || r.Build != sv.Revisions[i-1].Build
		if r.Outcome != fsm.Good {
			continue // a later revision may finish the rollout of its build
		}
		if replaces && now-r.Ended <= stats.AlertWindow.Milliseconds() {
			return true
		}
		replaces = false
	}

	return false
}

// alertsOfWindow judges all requests of stats.AlertWindow, including those of containers that are gone.
func alertsOfWindow(
	v *fsm.State, sv fsm.Service, nodes map[string]api.Measurements, now int64,
) (failing, slow *api.RequestAlert) {
	if sv.Stopped || sv.Removing || sv.Spec.Protocol == appspec.TCP || v.IsPreview(sv.Spec.Project) {
		return nil, nil
	}
	failing, slow = judgeRequests(v, sv, nodes, now, func(m api.Measurements) nodeRequests {
		return requestsOfWindow(m, sv.Name)
	})
	for _, a := range []*api.RequestAlert{failing, slow} {
		if a != nil {
			a.Advice = changeBefore(v, sv, a.Since, now).describe(now) + a.Advice
		}
	}
	return failing, slow
}

// alertsSinceRollout judges only the requests after the latest rollout, so that a fix or a rollback is not
// charged with the failures before it.
func alertsSinceRollout(
	v *fsm.State, sv fsm.Service, nodes map[string]api.Measurements, now int64,
) (failing, slow *api.RequestAlert) {
	if r := sv.Newest(); r.Outcome != fsm.Good || now-r.Ended < judgeRolloutAfter.Milliseconds() {
		return nil, nil
	}
	return judgeRequests(v, sv, nodes, now, func(m api.Measurements) nodeRequests {
		return requestsSinceRollout(m, sv.Name)
	})
}

// nodeRequests is one node's share of the requests of a service.
type nodeRequests struct {
	stats.RecentCounts
	outcomes stats.RecentOutcomes
}

func requestsOfWindow(m api.Measurements, service string) nodeRequests {
	counts := stats.RecentCounts{RecentRequests: m.Requests[service], Abandoned: m.Unanswered[service]}
	return nodeRequests{counts, m.Outcomes[service]}
}

func requestsSinceRollout(m api.Measurements, service string) nodeRequests {
	return nodeRequests{m.SinceRollout[service], m.OutcomesSinceRollout[service]}
}

// judgeRequests is the one rule for failing and slow. counts selects a node's share of the requests.
func judgeRequests(
	v *fsm.State, sv fsm.Service, nodes map[string]api.Measurements, now int64,
	counts func(api.Measurements) nodeRequests,
) (failing, slow *api.RequestAlert) {
	var sum stats.RecentCounts
	var failed, late, abandoned []stats.RecentProblems
	var outcomes []stats.RecentOutcomes
	for _, node := range nodes {
		recent := counts(node)
		sum.Requests += recent.Requests
		failed = append(failed, recent.Failed)
		late = append(late, recent.Slow)
		abandoned = append(abandoned, recent.Abandoned)
		outcomes = append(outcomes, recent.outcomes)
	}

	sum.Failed = sumProblems(failed)
	sum.Slow = sumProblems(late)
	sum.Abandoned = sumProblems(abandoned)
	unserved := sumUnserved(sum.Failed, outcomes)

	share := func(p stats.RecentProblems) float64 { return float64(p.Count) / float64(max(sum.Requests, p.Count, 1)) }
	describe := func(p stats.RecentProblems, what string) string {
		return fmt.Sprintf("%.3g%% of its requests %s in the last 2 minutes (%d of %d)",
			100*share(p), what, p.Count, sum.Requests)
	}

	alert := func(p stats.RecentProblems, reason, flag string) *api.RequestAlert {
		minutes := (max(0, now/1000-p.Since)/600 + 2) * 10
		return &api.RequestAlert{
			Count: p.Count, Requests: sum.Requests, Since: time.Unix(p.Since, 0).UTC(), Reason: reason,
			Advice: fmt.Sprintf("see 'orchctl requests %s %s --since %dm'", sv.Name, flag, minutes),
		}
	}

	switch limit := sv.Spec.Alert.ErrorShare(); {
	case limit == 0:
	case unserved.Count >= minFailures && share(unserved.RecentProblems) >= limit:
		container := unserved.describeContainer(sv)
		reason := describe(unserved.RecentProblems, unserved.what) + container
		failing = alert(unserved.RecentProblems, reason, unserved.flag)
		if unserved.mostlyWaited && container == "" { // an overload does not single out a container
			explainWaiting(v, sv, impairedNode(v, nodes, now), failing)
		}
	case sum.Abandoned.Count >= minFailures && !anySucceeded(sv.Name, nodes):
		reason := fmt.Sprintf("no request succeeded in the last 2 minutes, and clients gave up %d after 10s or more",
			sum.Abandoned.Count)
		failing = alert(sum.Abandoned, reason, "--slow")
		explainWaiting(v, sv, impairedNode(v, nodes, now), failing)
	}

	if limit := sv.Spec.Alert.MaxP95(); limit > 0 && share(sum.Slow) > stats.SlowShare {
		slow = alert(sum.Slow, describe(sum.Slow, "took over "+appspec.FormatDuration(limit)), "--slow")
	}

	return failing, slow
}

// anySucceeded reports whether a request of the service has succeeded on any node.
func anySucceeded(service string, nodes map[string]api.Measurements) bool {
	for _, node := range nodes {
		_, hadRequests := node.Requests[service]
		_, unanswered := node.Unanswered[service]
		if hadRequests && !unanswered {
			return true
		}
	}
	return false
}

// sumProblems takes the earliest onset. It prefers nodes with several problems, because a single one may be unrelated.
func sumProblems(nodes []stats.RecentProblems) (sum stats.RecentProblems) {
	var needed uint64 = 1
	if slices.ContainsFunc(nodes, func(p stats.RecentProblems) bool { return p.Count > 1 }) {
		needed = 2
	}
	for _, p := range nodes {
		if p.Count >= needed && (sum.Since == 0 || p.Since < sum.Since) {
			sum.Since = p.Since
		}
		sum.Count += p.Count
	}
	return sum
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
		add := func(state string, a, current, sinceRollout *api.RequestAlert) {
			if a == nil {
				return
			}

			p := notify.Problem{
				Key: state + ":" + sv.Name, Advice: a.Advice, DeployedAt: changeBefore(v, sv, a.Since, now).at,
				// It is resolved only after the window, because a quiet service needs that long to fail again.
				Expected: current == nil,
			}
			when := "since " + a.Since.Format("15:04 MST")
			if latest := latestRollout(v, sv); sinceRollout != nil && !latest.isBefore(a.Since) {
				when = "also after " + latest.name
				p.Advice, p.DeployedAt = sinceRollout.Advice, latest.at
			}
			p.Summary = fmt.Sprintf("service %s is %s %s: %s", sv.Name, state, when, a.Reason)
			out = append(out, p)
		}

		failing, slow := alertsOfWindow(v, sv, nodes, now)
		if failing == nil && slow == nil {
			continue
		}

		failingNow, slowNow := requestAlerts(v, sv, nodes, now)
		stillFailing, stillSlow := alertsSinceRollout(v, sv, nodes, now)
		add("failing", failing, failingNow, stillFailing)
		add("slow", slow, slowNow, stillSlow)
	}

	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		for _, w := range nodes[node].Warnings {
			key := fmt.Sprintf("%s:%s@%s", w.Code, w.Subject, node)
			out = append(out, notify.Problem{Key: key, Node: node, Summary: w.Reason, Advice: w.Advice})
		}
	}

	return out
}
