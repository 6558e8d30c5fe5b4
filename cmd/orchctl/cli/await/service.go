package await

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// watchedService is what a command that waits knows about a service.
type watchedService struct {
	name    string
	cluster api.Overview
	status  api.ServiceStatus
	rows    []api.Row
}

func watchService(o api.Overview, name string) watchedService {
	s := watchedService{name: name, cluster: o}
	for i := range o.Containers {
		if o.Containers[i].Service == name {
			s.rows = append(s.rows, o.Containers[i])
		}
	}
	if i := slices.IndexFunc(o.Status.Services, func(v api.ServiceStatus) bool { return v.Name == name }); i >= 0 {
		s.status = o.Status.Services[i]
	}
	return s
}

var errRemovedMeanwhile = Undonef("another command has removed it")

// intent is the state in which a command wants a service.
type intent int

const (
	wantRunning intent = iota
	wantStopped
)

// checkIntent returns an error if another command has undone the one that waits.
func (s watchedService) checkIntent(want intent) error {
	settings, exists := s.cluster.Services[s.name]
	switch {
	case s.cluster.Services == nil:
	case !exists || settings.Removing:
		return errRemovedMeanwhile
	case want == wantRunning && settings.Stopped:
		return Undonef("it has been stopped; 'orchctl start %s' starts it", s.name)
	case want == wantStopped && !settings.Stopped:
		return Undonef("another command has started it again")
	}
	return nil
}

// rolloutProgress describes what keeps a revision from being rolled out.
func (s watchedService) rolloutProgress(r api.RevisionInfo) (string, progressState) {
	if r.Waiting != "" {
		return r.Waiting, progressState{code: fsm.CauseDependency, obstacle: r.Waiting}
	}

	text, state := s.progressWithState()
	if state.trouble != "" && state.trouble != api.StateCrashing { // a crash loop is rolled back sooner
		return text + s.rollbackOutlook(), state
	}
	if state != (progressState{}) || len(s.rows) == 0 {
		return text, state
	}

	row := slices.MaxFunc(s.rows, func(a, b api.Row) int { return cmp.Compare(a.SteadyInMS, b.SteadyInMS) })
	if row.SteadyInMS == 0 {
		return text, state
	}

	text = fmt.Sprintf("%s/%d on %s must stay healthy for another %s (rollout.steady)",
		row.Service, row.Number, row.Node, formatTimeLeft(time.Duration(row.SteadyInMS)*time.Millisecond))
	return text, progressState{step: api.StateHealthy, container: row.Number}
}

// formatTimeLeft rounds up to whole seconds.
func formatTimeLeft(left time.Duration) string {
	return appspec.FormatDuration((left + time.Second - 1).Truncate(time.Second))
}

// rollbackOutlook says when the cluster will give up on the update, or returns "". That can take many minutes.
func (s watchedService) rollbackOutlook() string {
	for _, p := range s.cluster.Status.Pending {
		if p.Service == s.name && p.Code == fsm.CauseRollBack && p.DueInMS > 0 {
			return " (if that lasts, it is rolled back in " + formatDue(p) + ")"
		}
	}
	return ""
}

func formatDue(p api.Pending) string {
	return appspec.FormatDuration((time.Duration(p.DueInMS) * time.Millisecond).Round(time.Second))
}

// progress describes what keeps a service from being healthy and up to date.
func (s watchedService) progress() string {
	text, _ := s.progressWithState()
	return text
}

func (s watchedService) progressWithState() (string, progressState) {
	i := slices.IndexFunc(s.rows, func(row api.Row) bool { return row.State == api.StateCrashing })
	if i >= 0 { // whichever container it is, and whatever it is doing between two crashes
		return describeRow(s.rows[i]), progressState{trouble: api.StateCrashing}
	}

	i = slices.IndexFunc(s.rows, func(row api.Row) bool { return row.State == api.StateStarting && hasCause(row) })
	if i < 0 {
		i = slices.IndexFunc(s.rows, func(row api.Row) bool { return !row.Status && row.Phase != api.PhaseCompleted })
	}
	if i >= 0 {
		row := s.rows[i]
		if isStarting(row) {
			return describeRow(row), progressState{step: api.StateStarting, container: row.Number}
		}
		if row.State == api.StateStopping || row.State == api.StateStopped {
			return describeRow(row), progressState{step: api.StateStopping, container: row.Number}
		}
		return describeRow(row), progressState{trouble: row.State, code: row.Code}
	}

	if s.status.Stuck != "" {
		return s.status.Stuck, progressState{obstacle: withoutMeasures(s.status.Stuck)}
	}

	for _, p := range s.cluster.Status.Pending {
		obstacle := countsRE.ReplaceAllString(p.Reason, "")
		switch {
		case p.Service != s.name:
		case p.Code == fsm.CauseRollOut:
			return quotedOutputRE.ReplaceAllString(p.Reason, "$1"), progressState{obstacle: withoutMeasures(obstacle)}
		case p.Code == fsm.CauseStartService, p.Code == fsm.CauseRollBack:
			if p.Code == fsm.CauseRollBack && p.DueInMS > 0 { // or it reads as if the rollback had begun
				p.What = "in " + formatDue(p) + ", orch will " + p.What
			}
			return p.What + ": " + p.Reason, progressState{code: p.Code, obstacle: withoutMeasures(obstacle)}
		}
	}

	for _, i := range s.cluster.Status.Impaired {
		if i.Subject == s.name {
			return i.Reason, progressState{obstacle: i.What}
		}
	}

	if len(s.rows) == 0 {
		return s.name + " has no container yet; 'orchctl status' shows why", progressState{trouble: api.StatePending}
	}

	return fmt.Sprintf("%s has %d of %d containers healthy", s.name, s.status.Healthy,
		max(s.status.Desired, s.status.Healthy)), progressState{}
}

// isStarting reports whether a container starts as planned. Its reason then only says why it was placed, or which
// ports its image has.
func isStarting(row api.Row) bool {
	return row.Node != "" && (row.State == api.StateStarting || row.State == api.StatePending) && !hasCause(row)
}

func hasCause(row api.Row) bool {
	ordinary := []fsm.CauseCode{"", fsm.CauseOther, fsm.CauseRequested, fsm.CauseExitZero, fsm.CauseKilled}
	return !slices.Contains(ordinary, row.Code)
}

// These remove the parts of a reason whose change is worth no line: the counts with which that of a rollout begins,
// and a countdown.
var (
	countsRE    = regexp.MustCompile(`^[^;]*(; )?`)
	countdownRE = regexp.MustCompile(`; next restart in \w+`)
)

func describeRow(row api.Row) string {
	where := ""
	if row.Node != "" {
		where = " on " + row.Node
	}

	phase := string(row.Phase)
	reason := countdownRE.ReplaceAllString(row.Reason, "")
	switch {
	case isStarting(row) && row.Phase == fsm.Running:
		phase, reason = "waiting for its first health check to pass", ""
	case isStarting(row):
		phase, reason = "starting", ""
	case row.State == api.StateCrashing:
		phase = "crashing"
		if row.Phase == fsm.Running && !hasCause(row) { // the reason is that of its new start
			reason = cmp.Or(row.LastRestart.Reason, reason)
		}
	}

	return strings.TrimSuffix(fmt.Sprintf("%s/%d%s is %s: %s", row.Service, row.Number, where, phase, reason), ": ")
}
