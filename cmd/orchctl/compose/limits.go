package compose

import (
	"cmp"
	"math"

	"github.com/compose-spec/compose-go/v2/types"
)

// Default container limits. Compose sets none, and typical Compose workloads need more than orch's
// own defaults. There is no default for cpus, because the value must fit every node.
const (
	defaultMemoryMiB = 1024
	defaultPids      = 1024
)

// convertScaleAndLimits converts the number of replicas, the resource limits and the rolling
// update's parallelism.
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
	memory := cmp.Or(max(0, int64(limits.MemoryBytes)), max(0, int64(s.MemLimit)), defaultMemoryMiB<<20)
	d.set(line("deploy", "resources", "limits"), (memory+1<<20-1)>>20, "resources", "memory_mib")
	d.set(line("deploy", "resources", "limits"), cmp.Or(max(0, limits.Pids), max(0, s.PidsLimit), defaultPids), "resources", "pids")
	if cpus := cmp.Or(limits.NanoCPUs.Value(), s.CPUS); cpus > 0 {
		d.set(line("deploy", "resources", "limits"), math.Round(float64(cpus)*1000)/1000, "resources", "cpus")
	}
	if u := deploy.UpdateConfig; u != nil && u.Parallelism != nil && *u.Parallelism > 0 {
		d.set(line("deploy", "update_config", "parallelism"), *u.Parallelism, "rollout", "parallel")
	}
}
