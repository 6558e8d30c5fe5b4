package compose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// Compose sets no limits. These remain, so that a fork bomb or a request that is never answered
// cannot exhaust a node.
const (
	defaultPids     = 16384
	responseTimeout = time.Hour
)

// The limits of services that keep the defaults from before appspec.ComposeLevel. They also have the
// native defaults for CPUs and requests.
const (
	earlierMemoryMiB = 1024
	earlierPids      = 1024
)

// The range of resources.pids.
const (
	minPids = 16
	maxPids = 1 << 20
)

// Limits describes in one line the limits that the file does not name, or returns "" if no service
// has one.
func (p Project) Limits() string {
	var limits, earlier []string
	add := func(applies func(appspec.Spec) bool, text string) {
		if slices.ContainsFunc(p.Specs, applies) {
			limits = append(limits, text)
		}
	}
	add(func(s appspec.Spec) bool { return s.Resources.Pids == defaultPids }, fmt.Sprintf("%d processes in a container (pids_limit)", defaultPids))

	add(func(s appspec.Spec) bool {
		return s.HealthType() != appspec.HealthNone && time.Duration(s.Health.StartTimeout) == minStartTimeout
	}, fmt.Sprintf("%.0f minutes to become healthy (healthcheck.start_period)", minStartTimeout.Minutes()))

	add(func(s appspec.Spec) bool {
		return s.Protocol != appspec.TCP && time.Duration(s.Timeout) == responseTimeout
	}, "an hour to begin an HTTP response")
	for _, s := range p.Specs {
		if s.Resources.MemoryMiB == earlierMemoryMiB && s.Resources.Pids == earlierPids {
			earlier = append(earlier, s.Name)
		}
	}

	if len(earlier) > 0 {
		limits = append(limits, fmt.Sprintf("for %s, the defaults of an earlier release, such as %d MiB of memory (x-orch: {resources: …})",
			strings.Join(earlier, ", "), earlierMemoryMiB))
	}
	if len(limits) == 0 {
		return ""
	}

	return "Limits that the file does not set: " + strings.Join(limits, "; ") + "."
}

// convertScaleAndLimits converts the number of replicas, the resource limits and the rolling
// update's order and parallelism.
func (cr *converter) convertScaleAndLimits(s types.ServiceConfig, d specDraft) {
	deploy := types.DeployConfig{}
	if s.Deploy != nil {
		deploy = *s.Deploy
	}

	limits := types.Resource{}
	if deploy.Resources.Limits != nil {
		limits = *deploy.Resources.Limits
	}

	line := func(keys ...string) int { return cr.lines.lineOf(append([]string{"services", s.Name}, keys...)...) }
	replicas := line("deploy", "replicas")
	d.set(replicas, s.GetScale(), "scale", "min")
	d.set(replicas, s.GetScale(), "scale", "max")

	named := appspec.Resources{
		MemoryMiB: toMiB(cmp.Or(max(0, limits.MemoryBytes), max(0, s.MemLimit))),
		CPUs:      max(0, float64(cmp.Or(limits.NanoCPUs.Value(), s.CPUS))),
		Pids:      cmp.Or(max(0, limits.Pids), max(0, s.PidsLimit)),
	}
	if cr.keepsEarlierDefaults(s.Name) {
		named.MemoryMiB, named.Pids = cmp.Or(named.MemoryMiB, earlierMemoryMiB), cmp.Or(named.Pids, earlierPids)
		if s.MemSwapLimit != 0 || s.CPUQuota != 0 {
			cr.addNote("memswap_limit and cpu_quota are "+cr.ignoredAsBefore("resources"), "services", s.Name)
		}
	} else {
		named = withDockerDefaults(named, s, min(limits.Pids, s.PidsLimit) < 0)
		d.set(line(), appspec.Unlimited, "max_body")
		d.set(line(), responseTimeout.String(), "timeout")
		d.set(line(), true, "expose_internal") // /api/v1/_ means nothing special to the application
	}

	named.CPUs = math.Round(named.CPUs*1000) / 1000
	d.set(line("deploy", "resources", "limits"), named, "resources")
	cr.convertUpdateOrder(s, d)

	if u := deploy.UpdateConfig; u != nil && u.Parallelism != nil && *u.Parallelism > 0 {
		d.set(line("deploy", "update_config", "parallelism"), *u.Parallelism, "rollout", "parallel")
	}
}

// withDockerDefaults completes the limits that a file names as Docker does.
func withDockerDefaults(r appspec.Resources, s types.ServiceConfig, unlimitedPids bool) appspec.Resources {
	const defaultCPUPeriod = 100_000 // µs
	if r.CPUs == 0 && s.CPUQuota > 0 {
		r.CPUs = float64(s.CPUQuota) / float64(cmp.Or(max(0, s.CPUPeriod), defaultCPUPeriod))
	}

	switch {
	case r.MemoryMiB == 0:
	case s.MemSwapLimit < 0:
		r.SwapMiB = appspec.Unlimited
	case s.MemSwapLimit == 0:
		r.SwapMiB = r.MemoryMiB
	default: // memswap_limit is the sum of memory and swap
		r.SwapMiB = max(0, toMiB(s.MemSwapLimit)-r.MemoryMiB)
	}

	if r.Pids == 0 && unlimitedPids {
		r.Pids = maxPids
	}

	r.MemoryMiB, r.CPUs = cmp.Or(r.MemoryMiB, appspec.Unlimited), cmp.Or(r.CPUs, appspec.Unlimited)
	r.Pids = min(max(cmp.Or(r.Pids, defaultPids), minPids), maxPids)
	return r
}

func toMiB(n types.UnitBytes) int64 { return (int64(n) + 1<<20 - 1) >> 20 }

// omitServicesWithoutReplicas removes the services of which Compose starts no container, and the
// dependencies on them.
func (cr *converter) omitServicesWithoutReplicas() {
	omitted := func(name string) bool {
		s, ok := cr.project.Services[name]
		return ok && s.GetScale() == 0
	}
	if !slices.ContainsFunc(cr.project.ServiceNames(), func(name string) bool { return !omitted(name) }) {
		return // nothing would be left, so let the conversion report the number
	}

	for _, name := range slices.Sorted(maps.Keys(cr.project.Services)) {
		if !omitted(name) {
			continue
		}

		text := "skipped: it has 0 replicas"
		spec, isStored := cr.runningSpec(name)
		if isStored && !slices.Contains(cr.cluster.OnlyForRun, cr.serviceName(name)) {
			text += ", but its containers keep running until 'orchctl stop " + spec.Name + "'"
		}
		cr.addNote(text, "services", name)
		delete(cr.project.Services, name)

		for _, other := range cr.project.Services {
			delete(other.DependsOn, name)
		}
	}
}
