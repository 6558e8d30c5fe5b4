package control

import (
	"fmt"
	"math"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ExplainScale says in one sentence why a service has its number of containers. It returns "" if that
// number cannot change.
func ExplainScale(v *fsm.State, sv fsm.Service, now int64) string {
	scale := sv.Spec.Scale
	if scale.Min == scale.Max || sv.Stopped || sv.Removing {
		return ""
	}
	if volume, single := v.SingleWriter(sv.Spec); single {
		return fmt.Sprintf("It stays at 1 container, because volume %s allows only one writer.", volume)
	}

	wanted := decideReplicas(sv, now).Desired
	if allowed := v.ScaleLimiter()(sv, wanted); allowed < wanted {
		return fmt.Sprintf("It needs %s, but its project's share or the cluster's addresses allow only %d.",
			containerCount(wanted), allowed)
	}
	if sv.Manual != 0 {
		return fmt.Sprintf("It was scaled to %s by hand, until you run 'orchctl scale %s auto'.",
			containerCount(wanted), sv.Name)
	}

	needed, load := describeLoad(sv, now/1000-1)
	sentence := fmt.Sprintf("The load of the last %s (%s) needs %s",
		appspec.FormatDuration(time.Duration(scale.Window)), load, containerCount(needed))

	switch {
	case needed > wanted:
		return fmt.Sprintf("%s, but scale.max is %d.", sentence, wanted)
	case needed == wanted:
		return sentence + "."
	case wanted == scale.Min:
		return fmt.Sprintf("%s, but scale.min is %d.", sentence, wanted)
	}
	return fmt.Sprintf("%s, but %d stay for %s after a peak.",
		sentence, wanted, appspec.FormatDuration(time.Duration(scale.Cooldown)))
}

// describeLoad describes the metric that needs the most containers in the window that ends at second.
func describeLoad(sv fsm.Service, second int64) (needed int, load string) {
	for _, metric := range scaleMetrics(sv.Spec) {
		sum := metric.windowSum(sv, second)
		containers := int(min(metric.needs(sum), math.MaxInt32))
		if containers <= needed {
			continue
		}

		needed = containers
		load = metric.formatWithUnit(sum)
		if metric.countsOnlyAPI {
			load += " under /api/"
		}
		load += ", at " + metric.target + " per container"
	}

	return needed, load
}
