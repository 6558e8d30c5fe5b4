package sampling

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
)

const (
	lowMemoryCode fsm.CauseCode = "low-memory"

	// A node is low on memory if less than lowMemoryShare is available, and less than lowMemoryBytes.
	lowMemoryShare = 0.1
	lowMemoryBytes = 1 << 30
	// recoveryFactor is how much more must be available to end the warning.
	recoveryFactor = 1.5
	// lowMemoryChecks is the number of consecutive checks that begin or end the warning.
	lowMemoryChecks = int(5 * time.Minute / memoryCheckInterval)
	// minCulpritShare is the share of the used memory below which a container does not explain the shortage.
	minCulpritShare = 0.25
)

// nodeMemory decides whether the whole machine is nearly out of memory.
type nodeMemory struct {
	warnings []api.ResourceWarning // one while memory is low
	contrary int                   // consecutive checks that disagree with warnings
}

// resume continues the warning that an earlier process has saved.
func (m *nodeMemory) resume(saved []api.ResourceWarning) {
	if i := slices.IndexFunc(saved, func(w api.ResourceWarning) bool { return w.Code == lowMemoryCode }); i >= 0 {
		m.warnings = []api.ResourceWarning{saved[i]}
	}
}

// check is called every memoryCheckInterval. Without a measurement, the last result holds.
func (m *nodeMemory) check(node string, r stats.Resources) []api.ResourceWarning {
	if r.Machine.Memory == 0 {
		return m.warnings
	}

	warns := len(m.warnings) > 0
	threshold := min(lowMemoryShare*r.Capacity.Memory, lowMemoryBytes)
	if warns {
		threshold *= recoveryFactor
	}

	isLow := r.Capacity.Memory-r.Machine.Memory < threshold
	m.contrary++
	if isLow == warns || m.contrary >= lowMemoryChecks {
		warns = isLow
		m.contrary = 0
	}

	m.warnings = nil
	if warns {
		m.warnings = []api.ResourceWarning{lowMemoryWarning(node, r)}
	}
	return m.warnings
}

// lowMemoryWarning names at most one service, and sets Service to it, which hides the warning from the users of
// other projects. The subject is constant, so that another largest container is not notified as a new problem.
func lowMemoryWarning(node string, r stats.Resources) api.ResourceWarning {
	w := api.ResourceWarning{
		Code: lowMemoryCode, Subject: "machine",
		Reason: fmt.Sprintf("node %s has been nearly out of memory, and has %s of %s available",
			node, formatBytes(r.Capacity.Memory-r.Machine.Memory), formatBytes(r.Capacity.Memory)),
		Advice: "add memory, or see what uses it with 'ps aux --sort=-rss' on that node",
	}
	if len(r.Containers) == 0 {
		w.Reason += "; no service runs there"
		return w
	}

	largest := largestContainer(r.Containers)
	bytes := r.Containers[largest].Memory
	if bytes == 0 {
		w.Reason += "; its containers could not be measured"
		return w
	}

	w.Service = largest.Service
	w.Reason += fmt.Sprintf("; its largest container, %s/%d, uses ", largest.Service, largest.Number)
	if bytes < minCulpritShare*r.Machine.Memory {
		w.Reason += "only " + formatBytes(bytes)
		return w
	}

	w.Reason += formatBytes(bytes)
	w.Advice = fmt.Sprintf("add memory, or look for a leak with 'orchctl stats %s --since 24h'", largest.Service)
	return w
}

// largestContainer may count some file cache, but a machine that is short of memory has little of that.
func largestContainer(usage map[stats.Container]stats.Usage) stats.Container {
	return slices.MaxFunc(slices.Collect(maps.Keys(usage)), func(a, b stats.Container) int {
		return cmp.Or(cmp.Compare(usage[a].Memory, usage[b].Memory),
			cmp.Compare(b.Service, a.Service), cmp.Compare(b.Number, a.Number))
	})
}

func formatBytes(bytes float32) string { return units.BytesSize(float64(bytes)) }
