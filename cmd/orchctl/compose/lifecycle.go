package compose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// restartPolicy is a service's restart, or its deploy.restart_policy, which takes precedence.
type restartPolicy struct {
	name    string // appspec.RestartAlways, appspec.RestartOnFailure or appspec.RestartNo
	retries uint64 // 0 is no limit
	at      []string
	given   bool
}

// limit returns the spec's restart for a policy that leaves a failed container down, or "".
func (p restartPolicy) limit() string {
	switch {
	case p.given && p.name == appspec.RestartNo:
		return appspec.RestartNo
	case p.name == appspec.RestartOnFailure && p.retries > 0:
		return fmt.Sprintf("%s:%d", appspec.RestartOnFailure, p.retries)
	}
	return ""
}

func (cr *converter) readRestartPolicy(s types.ServiceConfig) restartPolicy {
	p := restartPolicy{at: []string{"services", s.Name, "restart"}, given: s.Restart != ""}
	name, count, hasCount := strings.Cut(s.Restart, ":")
	var err error
	if hasCount {
		p.retries, err = strconv.ParseUint(count, 10, 31)
	}

	expected := "no, always, unless-stopped, on-failure or on-failure:N"
	value := s.Restart
	if s.Deploy != nil && s.Deploy.RestartPolicy != nil {
		policy := s.Deploy.RestartPolicy
		p = restartPolicy{at: []string{"services", s.Name, "deploy", "restart_policy"}, given: true}
		name = cmp.Or(policy.Condition, "any")
		value = policy.Condition
		expected = "the condition none, on-failure or any"
		err = nil
		if policy.MaxAttempts != nil {
			p.retries = min(*policy.MaxAttempts, math.MaxInt32)
		}
	}

	switch name {
	case "", "no", "none", "false":
		p.name = appspec.RestartNo
	case "on-failure":
		p.name = appspec.RestartOnFailure
	case "always", "unless-stopped", "any":
		p.name = appspec.RestartAlways
	}
	if (p.name == "" || err != nil) && !cr.keepsEarlierDefaults(s.Name) {
		cr.addError(fmt.Sprintf("expected %s, got %q", expected, value), p.at...)
	}

	return p
}

// runsOnce reports whether the file shows that a service is meant to run to completion.
func (cr *converter) runsOnce(s types.ServiceConfig) bool {
	if declared := extensionOf(s)["run_once"]; declared != nil {
		return fmt.Sprint(declared) == "true"
	}
	isJob := s.Deploy != nil && s.Deploy.Mode == "replicated-job"
	return isJob || cr.isAwaited(s.Name, types.ServiceConditionCompletedSuccessfully)
}

// isAwaited reports whether another service depends on this one with the given condition.
func (cr *converter) isAwaited(name, condition string) bool {
	return cr.awaited[awaitedService{name, condition}]
}

type awaitedService struct{ name, condition string }

func (cr *converter) findAwaitedServices() map[awaitedService]bool {
	awaited := map[awaitedService]bool{}
	for _, services := range []types.Services{cr.project.Services, cr.selection.whole} {
		for _, s := range services {
			for name, dependency := range s.DependsOn {
				awaited[awaitedService{name, dependency.Condition}] = true
			}
		}
	}
	return awaited
}

// hasOptionalDependencies reports whether the cluster supports required: false.
func (cr *converter) hasOptionalDependencies() bool {
	return cmp.Or(cr.cluster.Level, fsm.NewestLevel) >= fsm.ProjectLevel
}

// mustBeHealthy reports whether another service never starts unless this one is healthy.
func (cr *converter) mustBeHealthy(name string) bool {
	if !cr.isAwaited(name, types.ServiceConditionHealthy) {
		return false
	}
	for _, other := range cr.project.Services {
		if d := other.DependsOn[name]; d.Condition == types.ServiceConditionHealthy && (d.Required || !cr.hasOptionalDependencies()) {
			return true
		}
	}
	return false
}

// dropPortsOfRunOnce removes the ports of the services that run once, before any port is assigned.
// Such services often get them from a YAML anchor that they share with a server.
func (cr *converter) dropPortsOfRunOnce() {
	for name, s := range cr.project.Services {
		if len(s.Ports) > 0 && cr.runsOnce(s) {
			cr.addNote("not published, because the service runs once", "services", name, "ports")
			s.Ports = nil
			cr.project.Services[name] = s
		}
	}
}

// convertLifecycle converts restart and depends_on. It must follow the conversion of the health
// check.
func (cr *converter) convertLifecycle(s types.ServiceConfig, d specDraft) {
	cr.convertDependencies(s, d)
	policy := cr.readRestartPolicy(s)
	line := cr.lines.lineOf(policy.at...)
	switch {
	case s.Deploy != nil && s.Deploy.Mode == "global-job":
		cr.addError("global-job is not supported: use replicated-job, with replicas for the number of runs", "services", s.Name, "deploy", "mode")
	case cr.runsOnce(s):
		cr.convertRunOnce(s, policy, d)
	case policy.name == appspec.RestartAlways && policy.retries == 0:
	case policy.name == appspec.RestartAlways:
		cr.explain("the number of attempts is ignored, because Docker limits only on-failure", policy.at...)
	case policy.limit() != "" && cr.mayDeriveSafeDefault(policy.at...):
		d.set(line, policy.limit(), "restart")
	case policy.limit() != "" && cr.keepsEarlierDefaults(s.Name): // it has its note
	case !cr.upgraded() && policy.given:
		cr.addNote("ignored: a container that exits is always restarted; services that are created after "+finishUpgrade+" follow it", policy.at...)
	case cr.keepsEarlierDefaults(s.Name) && policy.given:
		cr.addNote("ignored, because the service was created by an earlier release: a container that exits is always restarted; "+
			"to make exit code 0 final, set x-orch: {restart: on-failure}", policy.at...)
	case cr.keepsEarlierDefaults(s.Name):
	default:
		d.set(line, appspec.RestartOnFailure, "restart")
	}
}

func (cr *converter) convertRunOnce(s types.ServiceConfig, policy restartPolicy, d specDraft) {
	if !cr.upgraded() {
		cr.addError("this service runs once, which requires a cluster that has finished its upgrade: run "+finishUpgrade, "services", s.Name)
		return
	}

	line := cr.lines.lineOf("services", s.Name)
	d.set(line, true, "run_once")

	for _, key := range []string{"command", "interval", "timeout", "failures", "fallback", "ignore_after"} {
		specfile.RemoveKey(d.parent(line, []string{"health", key}), key)
	}

	d.set(line, appspec.HealthNone, "health", "type")
	line = cr.lines.lineOf(policy.at...)
	switch {
	case policy.name == appspec.RestartNo:
	case policy.retries > 0:
		d.set(line, fmt.Sprintf("%s:%d", appspec.RestartOnFailure, policy.retries), "restart")
	default:
		d.set(line, appspec.RestartOnFailure, "restart")
	}

	if policy.name == appspec.RestartAlways {
		cr.explain("the service runs once, so it is restarted only after a failure", policy.at...)
	}
}

// conditions maps Compose's conditions to those of a spec.
var conditions = map[string]string{
	types.ServiceConditionStarted:               appspec.ConditionStarted,
	types.ServiceConditionHealthy:               appspec.ConditionHealthy,
	types.ServiceConditionCompletedSuccessfully: appspec.ConditionCompleted,
}

// convertDependencies converts depends_on, to which the parser has added the services under links.
func (cr *converter) convertDependencies(s types.ServiceConfig, d specDraft) {
	for _, name := range slices.Sorted(maps.Keys(s.DependsOn)) {
		dependency, at := s.DependsOn[name], []string{"services", s.Name, "depends_on", name}
		condition := cmp.Or(conditions[dependency.Condition], appspec.ConditionStarted)
		if _, active := cr.project.Services[name]; !active {
			continue // the parser has refused it if it is required and its profile is inactive
		}
		if !cr.upgraded() {
			cr.addNoteOnce("services are applied in this order, but do not wait for each other; apply the file again after "+finishUpgrade, at[:3]...)
			continue
		}

		switch {
		case dependency.Required:
		case cr.hasOptionalDependencies():
			condition += appspec.OptionalSuffix
		default:
			cr.addNote("the service waits for this dependency even if that fails: "+applyAfterUpgrade, append(at, "required")...)
		}
		d.set(cr.lines.lineOf(at...), condition, "depends_on", cr.serviceName(name))
	}
}
