package notify

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The types of notices. Receivers match them, so they never change.
const (
	typeProblem  = "problem"
	typeResolved = "resolved"
	typeFailure  = "failure" // has no end
	typeTest     = "test"
)

const (
	// reportAfter is how long a problem must last to be reported.
	reportAfter = time.Minute
	// forgetAfter is how long a problem must be absent before its return no longer counts as flapping.
	forgetAfter = 2 * time.Hour
	// maxChanges keeps a command below fsm.MaxCommand, even if JSON escapes every byte of its texts.
	maxChanges = 6
)

// resolveAfter returns how long a problem that was reported count times must be absent to have ended.
func resolveAfter(count int) time.Duration {
	switch {
	case count <= 1:
		return 15 * time.Second
	case count == 2:
		return 5 * time.Minute
	}
	return 30 * time.Minute
}

// Problem is something that is wrong now.
type Problem struct {
	// Key identifies the problem while its texts change.
	Key string
	// Node is set if only that node can observe it.
	Node            string
	Summary, Advice string
	// Expected problems follow from something else. They are not reported, but one that was reported
	// before has not ended either.
	Expected bool
	// OfApplication is as in api.Impairment.
	OfApplication bool
	// Confirmed problems are known to have lasted long enough, and are reported without a further wait.
	Confirmed bool
	// DeployedAt is the start (ms) of the latest deployment that is known to have the problem, or 0. If that
	// is later than the start of an open alert, the problem is reported again.
	DeployedAt int64
}

// Observation is the health of the cluster at one moment.
type Observation struct {
	Problems []Problem
	// Unreachable lists the members whose own problems are unknown.
	Unreachable []string
}

// planProblems returns the next changes that an observation causes, and whether there are any.
func planProblems(n fsm.Notifications, seen Observation, now int64) (c fsm.UpdateAlerts, changed bool) {
	c.Seen = n.Index
	problems := map[string]*Problem{}
	for _, p := range seen.Problems {
		if p.Key = cleanKey(p.Key); problems[p.Key] == nil {
			problems[p.Key] = &p
		}
	}

	full := func() bool { return len(c.Put)+len(c.Remove) >= maxChanges }
	for _, old := range n.Alerts {
		a, notices := advanceAlert(old, problems[old.Key], slices.Contains(seen.Unreachable, old.Node), now)
		delete(problems, old.Key)

		if a != old {
			c.Put, c.Notices = append(c.Put, a), append(c.Notices, notices...)
		} else if a.Since == 0 && (a.Count == 0 || elapsed(a.ClearSince, now) >= forgetAfter || len(n.Alerts) == fsm.MaxAlerts) {
			c.Remove = append(c.Remove, a.Key)
		}

		if full() {
			return c, true
		}
	}

	room := fsm.MaxAlerts - len(n.Alerts)
	for _, key := range slices.Sorted(maps.Keys(problems)) {
		if p := problems[key]; !p.Expected && room > 0 && !full() {
			c.Put = append(c.Put, fsm.Alert{Key: key, Node: p.Node, Since: now})
			room--
		}
	}

	return c, len(c.Put)+len(c.Remove) > 0
}

// advanceAlert returns the next state of an alert. p is nil if its problem was not observed.
func advanceAlert(a fsm.Alert, p *Problem, unknown bool, now int64) (fsm.Alert, []fsm.Notice) {
	switch {
	case a.Firing && p != nil && p.isOfDeploymentAfter(a.Since, now):
		return fire(a, *p, now)
	case a.Firing && (p != nil || unknown):
		a.ClearSince = 0
	case p != nil && !p.Expected:
		a.ClearSince = 0
		if a.Since == 0 {
			a.Since = now
		}
		if p.Confirmed || elapsed(a.Since, now) >= reportAfter {
			return fire(a, *p, now)
		}
	case a.ClearSince == 0:
		a.ClearSince = now
	case !a.Firing && elapsed(a.ClearSince, now) >= resolveAfter(0):
		a.Since = 0
	case a.Firing && elapsed(a.ClearSince, now) >= resolveAfter(a.Count):
		lasted := "it lasted " + appspec.FormatDuration(elapsed(a.Since, a.ClearSince).Round(time.Second))
		if a.Count == 0 {
			lasted = "it began before the deployment that was last reported, after which " + lasted
			a.Count = 1
		}

		notice := newNotice(typeResolved, Problem{Key: a.Key, Summary: a.Summary, Advice: lasted}, now)
		a.Firing = false
		a.Since = 0
		a.Summary = ""
		return a, []fsm.Notice{notice}
	}

	return a, nil
}

// isOfDeploymentAfter reports whether a deployment that began after since is due to be reported for p.
func (p Problem) isOfDeploymentAfter(since, now int64) bool {
	return !p.Expected && p.DeployedAt > since && elapsed(p.DeployedAt, now) >= reportAfter
}

func fire(a fsm.Alert, p Problem, now int64) (fsm.Alert, []fsm.Notice) {
	a.Count++
	if p.DeployedAt > a.Since {
		a.Since = p.DeployedAt
		a.Count = 0 // a new deployment's problem is not flapping
	}
	if a.Count > 1 {
		p.Advice = fmt.Sprintf("this has returned, so it counts as resolved only after %.0f minutes without it; %s",
			resolveAfter(a.Count).Minutes(), p.Advice)
	}
	notice := newNotice(typeProblem, p, now)
	a.Firing = true
	a.ClearSince = 0
	a.Summary = notice.Summary
	return a, []fsm.Notice{notice}
}

func newNotice(noticeType string, p Problem, now int64) fsm.Notice {
	return fsm.Notice{At: now, Type: noticeType, Key: cleanKey(p.Key),
		Summary: cleanText(p.Summary, maxSummary), Advice: cleanText(p.Advice, maxAdvice)}
}

func elapsed(from, to int64) time.Duration { return time.Duration(to-from) * time.Millisecond }
