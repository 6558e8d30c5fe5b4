package appspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/fsm/lazyregexp"
)

// Fault is one problem in a spec. Value is the invalid value. Want describes a valid one,
// optionally followed by "; " and a hint. If Value is empty, Want is the complete explanation.
type Fault struct {
	Key, Value, Want string
}

func (f Fault) String() string {
	if f.Value == "" {
		return f.Key + ": " + f.Want
	}
	expected, _, _ := strings.Cut(f.Want, "; ")
	return fmt.Sprintf("%s: expected %s, got %s%s", f.Key, expected, f.Value, f.Want[len(expected):])
}

// SpecError lists all faults of a spec.
type SpecError []Fault

func (e SpecError) Error() string {
	lines := make([]string, len(e))
	for i, f := range e {
		lines[i] = f.String()
	}
	return "invalid spec: " + strings.Join(lines, "; ")
}

var hostRE = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?(:[0-9]{1,5})?$`)

// Validate returns a SpecError with all faults of a spec, or nil. The defaults must be filled in.
func (s Spec) Validate() error {
	var e SpecError
	check := func(ok bool, key string, value any, want string) {
		if !ok {
			e = append(e, Fault{key, fmt.Sprintf("%v", value), want})
		}
	}

	checkRange := func(key string, v, low, high int64, unit string) {
		check(v >= low && v <= high, key, v, fmt.Sprintf("%d to %d%s", low, high, unit))
	}

	checkDuration := func(key string, d Duration, low, high time.Duration) {
		check(time.Duration(d) >= low && time.Duration(d) <= high, key, FormatDuration(time.Duration(d)), fmt.Sprintf("%s to %s", FormatDuration(low), FormatDuration(high)))
	}

	check(ValidName(s.Name), "name", fmt.Sprintf("%q", s.Name),
		"a lower-case letter followed by up to 30 lower-case letters, digits and dashes")
	check(s.Image != "" && len(s.Image) <= 255 && !strings.ContainsAny(s.Image, " \t\r\n"), "image", fmt.Sprintf("%q", s.Image),
		"an image reference such as acts:latest")
	check(s.Project == "" || ValidProjectName(s.Project), "project", fmt.Sprintf("%q", s.Project), ExpectedOfProject(s.Project))
	check(slices.Contains([]string{"", PullMissing, PullAlways, PullNever}, s.Pull), "pull", fmt.Sprintf("%q", s.Pull),
		`"missing", "always" or "never"`)
	checkRange("container_port", int64(s.ContainerPort), 1, 65535, "")
	checkRange("port_base", int64(s.PortBase), 8000, MaxPort, "")

	s.checkHealthLimits(check)
	check(s.Health.Host == "" || hostRE.MatchString(s.Health.Host), "health.host", fmt.Sprintf("%q", s.Health.Host),
		"a host name with an optional port, such as shop.example or shop.example:8080")
	if s.Health.Silence != 0 {
		checkDuration("health.silence", s.Health.Silence, time.Second, time.Hour)
	}

	checkRange("scale.max", int64(s.Scale.Max), 1, MaxContainers, "")
	checkRange("scale.min", int64(s.Scale.Min), 1, int64(max(s.Scale.Max, 1)), " (scale.max)")
	if !s.Scale.byLoad() || s.Scale.RequestsPerContainer != 0 {
		checkRange("scale.requests_per_container", int64(s.Scale.RequestsPerContainer), 1, 1e9, "")
	}

	checkRange("scale.workers", int64(s.Scale.Workers), 0, 1e6, "; 0 disables it")
	check(s.Scale.Workers == 0 || s.Scale.InFlight == 0, "scale.in_flight", fmt.Sprint(s.Scale.InFlight),
		"no value beside scale.workers, because both measure concurrent requests; remove one of them")
	checkRange("scale.in_flight", int64(s.Scale.InFlight), 0, 1e6, "; 0 disables it")
	checkRange("scale.cpu", int64(s.Scale.CPU), 0, 100, " percent of resources.cpus; 0 disables it")
	check(s.Scale.Count == "" || s.Scale.Count == AllRequests, "scale.count", fmt.Sprintf("%q", s.Scale.Count),
		`"all"; omit it to count only requests under /api/`)
	checkDuration("scale.window", s.Scale.Window, time.Second, 10*time.Minute)
	checkDuration("scale.cooldown", s.Scale.Cooldown, time.Second, 30*time.Minute)

	s.checkLimits(check)
	checkRange("resources.pids", s.Resources.Pids, 16, 1<<20, "")

	checkRange("rollout.parallel", int64(s.Rollout.Parallel), 1, 50, "")
	checkDuration("rollout.healthy_within", s.Rollout.HealthyWithin, max(time.Second, time.Duration(s.Health.StartTimeout)), s.maxHealthyWithin())
	if s.Rollout.Steady != 0 {
		checkDuration("rollout.steady", s.Rollout.Steady, time.Millisecond, time.Hour)
	}
	s.checkMaxErrors(check)
	s.checkAlertRules(check)

	check(s.Turn == "leased" || s.Turn == "exact", "turn", fmt.Sprintf("%q", s.Turn), `"leased" or "exact"`)
	checkDuration("timeout", s.Timeout, 100*time.Millisecond, time.Hour)
	checkDuration("drain", s.Drain, 0, time.Hour)
	checkDuration("grace", s.Grace, 0, 10*time.Minute)

	checkPath := func(key, p string) {
		check(strings.HasPrefix(p, "/") && len(p) <= 200 && !strings.ContainsAny(p, " \t\r\n?#"), key, fmt.Sprintf("%q", p),
			"a path that starts with / and has no spaces, ? or #")
	}

	checkPath("health.path", s.Health.Path)
	s.checkHosts(check)
	s.checkProtocol(check)
	s.checkProbes(check, checkPath)
	s.checkPorts(check)
	s.checkAliases(check)
	s.checkNodes(check)
	s.checkResponseRules(check)
	s.checkMounts(check)
	s.checkBefore(check)
	s.checkRunOnce(check)
	s.checkDependsOn(check)
	s.checkJobs(check)
	s.checkContainerSettings(check)
	s.checkContainerOptions(check)
	s.checkFiles(check)
	s.checkCertificates(check)

	for i, r := range s.Routes {
		checkPath(fmt.Sprintf("routes[%d]", i), r)
	}
	for i, r := range s.Uncounted {
		checkPath(fmt.Sprintf("uncounted[%d]", i), r)
	}

	s.checkVolumes(check)
	s.checkSeparated(check)
	s.checkSharedWith(check)
	s.checkNetworks(check)
	s.checkEnv(check)
	s.checkSecrets(check)

	if len(e) == 0 {
		return nil
	}

	return e
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
