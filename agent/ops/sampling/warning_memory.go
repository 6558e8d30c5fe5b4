package sampling

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/lib/backoff"
	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	memoryCheckInterval = 30 * time.Second
	// memoryWarningAfter is how long a container must stay above alert.memory.
	memoryWarningAfter = 10 * time.Minute
)

// MemoryChecker warns of this node's containers that stay close to their memory limit, and of a node
// that is nearly out of memory.
type MemoryChecker struct {
	Self      string
	File      string // keeps the findings over a restart, which would otherwise end a warning
	ClusterID func() string
	View      func() *fsm.State
	Resources func() stats.Resources
	// AnonymousMemory is called only for containers whose memory with the file cache is too high.
	AnonymousMemory func(ctx context.Context, name string) (uint64, error)

	warningList
	high map[string]highMemory // by the container's name in the engine
	node nodeMemory
}

type highMemory struct {
	Since time.Time `json:"since"`
	Bytes uint64    `json:"bytes"`
}

type memoryFindings struct {
	High     map[string]highMemory `json:"high"`
	Warnings []api.ResourceWarning `json:"warnings"`
}

// Run checks until ctx is done.
func (c *MemoryChecker) Run(ctx context.Context) error {
	saved := loadJSON[memoryFindings](c.File)
	c.high = saved.High
	c.node.resume(saved.Warnings)
	c.set(saved.Warnings)

	for backoff.Sleep(ctx, memoryCheckInterval) {
		hadFindings := c.hasFindings()
		c.set(slices.Concat(c.node.check(c.Self, c.Resources()), c.check(ctx)))
		if hadFindings || c.hasFindings() {
			saveJSON(c.File, memoryFindings{c.high, c.Warnings()})
		}
	}
	return nil
}

func (c *MemoryChecker) hasFindings() bool { return len(c.high) > 0 || len(c.Warnings()) > 0 }

func (c *MemoryChecker) check(ctx context.Context) (warnings []api.ResourceWarning) {
	ctx, cancel := context.WithTimeout(ctx, memoryCheckInterval)
	defer cancel()

	v := c.View().WithoutPreviews()
	usage := c.Resources().Containers
	before := c.high
	c.high = map[string]highMemory{}
	for _, row := range v.RowsOn(c.Self) {
		sv, _ := v.Service(row.Service)
		limit, name := float64(memoryLimit(sv.SpecOf(row))), runner.Name(c.ClusterID(), row)
		threshold := limit * sv.Spec.Alert.MemoryShare()
		total := usage[stats.Container{Service: row.Service, Number: row.Number}].Memory
		knownToBeLow := total > 0 && float64(total) <= threshold
		if threshold == 0 || row.Observed != fsm.Running || knownToBeLow {
			continue
		}

		high, wasHigh := before[name]
		if bytes, err := c.AnonymousMemory(ctx, name); err == nil { // otherwise the last result holds
			high.Bytes = bytes
		}
		if float64(high.Bytes) <= threshold {
			continue
		}

		if !wasHigh {
			high.Since = time.Now()
		}

		c.high[name] = high
		isListed := slices.ContainsFunc(warnings, func(w api.ResourceWarning) bool { return w.Service == sv.Name })
		if time.Since(high.Since) < memoryWarningAfter || isListed {
			continue
		}

		warnings = append(warnings, api.ResourceWarning{
			Code: "memory", Subject: sv.Name, Service: sv.Name,
			Reason: fmt.Sprintf("container %s/%d on %s has been close to its memory limit for %s: it uses %s of %s",
				sv.Name, row.Number, c.Self, appspec.FormatDuration(time.Since(high.Since).Round(time.Minute)),
				units.BytesSize(float64(high.Bytes)), units.BytesSize(limit)),
			Advice: fmt.Sprintf("it is killed at the limit; raise that, "+
				"or look for a leak with 'orchctl stats %s --since 24h'", sv.Name),
		})
	}

	return warnings
}
