package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/ops/notify"
	"orch/fsm"
)

func sharedFailureSubject(service string) string { return service + "/health" }

func sharedFailureKey(service string) string { return "service:" + sharedFailureSubject(service) }

// sharedFailures reports the services whose containers all fail their health checks, and are left running.
func sharedFailures(v *fsm.State) (out []api.Impairment) {
	for _, sv := range v.Services {
		if v.FailsTogether(sv.Name) {
			out = append(out, describeSharedFailure(v, sv))
		}
	}
	return out
}

func describeSharedFailure(v *fsm.State, sv fsm.Service) api.Impairment {
	rows := slices.DeleteFunc(v.Rotation(sv.Name), fsm.Container.IsHealthy)
	first := slices.MinFunc(rows, func(a, b fsm.Container) int {
		return cmp.Compare(a.UnhealthySince, b.UnhealthySince)
	})

	effect := "keep serving"
	if len(v.ReadyRows(sv)) == 0 {
		effect = "get no traffic because none is ready"
	}
	reason := fmt.Sprintf("all replicas of %s fail their health checks together, and %s", sv.Name, effect)

	advice := fmt.Sprintf("check what they depend on, and see 'orchctl logs %s'", sv.Name)
	if dependency, found := downDependency(v, sv); found {
		state := "down"
		if v.FailsTogether(dependency) {
			state = "unhealthy too"
		}
		reason += fmt.Sprintf("; %s, which they may need, is %s", dependency, state)
		advice = fmt.Sprintf("see 'orchctl describe %s'", dependency)
	}

	return api.Impairment{
		What: "service", Subject: sharedFailureSubject(sv.Name), Since: time.UnixMilli(first.UnhealthySince),
		Reason:  fmt.Sprintf("%s; %s/%d: %s", reason, sv.Name, first.Number, first.Reason),
		Meaning: "the cause is probably shared, so they are restarted only one at a time, after a wait; " + advice,
	}
}

// downDependency returns the likeliest cause of a shared failure among the services that are not up.
func downDependency(v *fsm.State, sv fsm.Service) (name string, found bool) {
	down := slices.DeleteFunc(v.PossibleDependencies(sv), func(other fsm.Service) bool {
		_, up := v.UpSince(other)
		return up
	})
	if len(down) == 0 {
		return "", false
	}

	rank := func(other fsm.Service) int {
		if _, declared := sv.Spec.DependsOn[other.Name]; declared {
			return 0
		}
		if v.FailsTogether(other.Name) { // it may only have the same cause
			return 2
		}
		return 1
	}
	return slices.MinFunc(down, func(a, b fsm.Service) int { return cmp.Compare(rank(a), rank(b)) }).Name, true
}

// foldSharedFailures marks the problems that follow from a shared failure as expected, so that it is one message.
func foldSharedFailures(v *fsm.State, problems []notify.Problem, now int64) []notify.Problem {
	alerts := map[string]fsm.Alert{}
	for _, a := range v.Notifications.Alerts {
		alerts[a.Key] = a
	}

	advice := map[string]string{}
	for _, p := range problems {
		advice[p.Key] = p.Advice
	}

	follows := map[string]bool{}
	foldedAdvice := map[string]string{}
	for _, sv := range v.Services {
		failsNow := v.FailsTogether(sv.Name)
		follows["containers:"+sv.Name] = failsNow
		follows["service:"+sv.Name+"/ready"] = failsNow

		alert := alerts[sharedFailureKey(sv.Name)]
		endedRecently := alert.Count > 0 && now-alert.ClearSince < stats.AlertWindow.Milliseconds()
		explainsRequests := failsNow || (alert.Firing && alert.ClearSince == 0) || endedRecently
		follows["failing:"+sv.Name] = explainsRequests
		follows["overloaded:"+sv.Name] = explainsRequests
		follows["slow:"+sv.Name] = explainsRequests

		// Too many requests make all checks fail too, so the one message needs the advice about the requests.
		foldedAdvice[sharedFailureKey(sv.Name)] = cmp.Or(advice["overloaded:"+sv.Name], advice["failing:"+sv.Name])

		if alert.Firing && !failsNow && awaitsRecovery(v, sv) { // as while its only container restarts
			problems = append(problems, notify.Problem{Key: alert.Key, Expected: true})
		}
	}

	for i, p := range problems {
		problems[i].Expected = p.Expected || follows[p.Key]
		if folded := foldedAdvice[p.Key]; folded != "" && p.Advice != "" {
			problems[i].Advice += "; " + folded
		}
	}
	return problems
}

// awaitsRecovery reports whether a service has containers, of which none passes its health check.
func awaitsRecovery(v *fsm.State, sv fsm.Service) bool {
	rows := v.Rows(sv.Name)
	return len(rows) > 0 && !slices.ContainsFunc(rows, fsm.Container.PassesCheck)
}
