package chaos

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/scripts/test/chaos/observed"
)

// Finding is one violation of a property.
type Finding struct {
	Property string `json:"promise"`
	What     string `json:"what"`
}

// commonProperties must hold after every case.
var commonProperties = []property{
	{"acknowledged writes are on every node", checkAcknowledged},
	{"equal state at equal index", checkEqualState},
	{"the nodes find their states equal", checkComparison},
	{"state invariants hold", checkInvariants},
	{"no volume is reported as gone back in time", checkNoOutdatedVolumes},
	{"no node is named unless its network or engine is broken", checkNoFalseAlarms},
	{"each turn is issued once", checkUniqueTurns},
	{"writes are linearizable", checkLinearizable},
	{"one leader per term", checkOneLeaderPerTerm},
	{"no port conflicts and no orphaned containers", checkContainers},
	{"autoscaling is unaffected by the fault", checkScaling},
	{"the cluster recovers in time", checkRecoveryTime},
	{"no memory, disk, goroutine or descriptor leaks", checkNoLeaks},
	{"only requests in flight on failed components fail", checkFailedRequests},
}

// maxFindings is the number of violations reported per property. The rest are only counted.
const maxFindings = 5

// Verify checks a record against the common properties and any extra ones.
func Verify(r *Record, extra ...property) (found []Finding) {
	for _, p := range slices.Concat(commonProperties, extra) {
		violations := p.check(r)
		for i, what := range violations {
			if i == maxFindings {
				found = append(found, Finding{p.name, fmt.Sprintf("and %d more", len(violations)-i)})
				break
			}
			found = append(found, Finding{p.name, what})
		}
	}
	return found
}

func checkEqualState(r *Record) (violations []string) {
	for _, final := range r.FinalStates[min(1, len(r.FinalStates)):] {
		first := r.FinalStates[0]
		if final.State.Applied != first.State.Applied {
			violations = append(violations, fmt.Sprintf("%s is at index %d, but %s is at %d", final.Node, final.State.Applied, first.Node, first.State.Applied))
		} else if !bytes.Equal(final.Bytes, first.Bytes) {
			violations = append(violations, fmt.Sprintf("%s and %s differ at index %d", final.Node, first.Node, final.State.Applied))
		}
	}
	if len(r.FinalStates) != len(r.Nodes) {
		violations = append(violations, fmt.Sprintf("only %d of %d nodes returned their state", len(r.FinalStates), len(r.Nodes)))
	}
	return violations
}

func checkInvariants(r *Record) (violations []string) {
	for _, final := range r.FinalStates {
		if err := fsm.Check(final.State); err != nil {
			violations = append(violations, final.Node+": "+err.Error())
		}
	}
	return violations
}

// checkUniqueTurns checks that no cluster-wide turn was issued twice. Local turns are per node and
// may repeat.
func checkUniqueTurns(r *Record) (violations []string) {
	byTurn := map[string]observed.Request{}
	for _, q := range r.Requests {
		if q.Turn == "" || strings.HasSuffix(q.Turn, " local") {
			continue
		}
		turn, _, _ := strings.Cut(q.Turn, " ")
		if other, twice := byTurn[turn]; twice {
			violations = append(violations, fmt.Sprintf("turn %s went to %s through %s and to %s through %s", turn, other.Container, other.To, q.Container, q.To))
		}
		byTurn[turn] = q
	}
	return violations
}

func checkOneLeaderPerTerm(r *Record) (violations []string) {
	won := map[uint64]string{}
	for _, e := range r.Elections {
		if other, ok := won[e.Term]; ok && other != e.Node {
			violations = append(violations, fmt.Sprintf("%s and %s were both elected in term %d", other, e.Node, e.Term))
		}
		won[e.Term] = e.Node
	}
	if len(won) == 0 {
		violations = append(violations, "no node logged an election, not even the first")
	}
	return violations
}

func checkContainers(r *Record) (violations []string) {
	for _, final := range r.FinalStates {
		ports := map[int]string{}
		for _, c := range final.Containers {
			if other, taken := ports[c.Port]; taken {
				violations = append(violations, fmt.Sprintf("%s: %s and %s are both on port %d", final.Node, other, c.Name, c.Port))
			}
			ports[c.Port] = c.Name
			if !slices.ContainsFunc(final.State.Containers, func(row fsm.Container) bool {
				return row.Node == final.Node && row.Service == c.Service && row.Number == c.Number && row.Port == c.Port
			}) {
				violations = append(violations, fmt.Sprintf("%s: %s runs on port %d without a row", final.Node, c.Name, c.Port))
			}
		}
		for _, row := range final.State.Containers {
			if row.Node == final.Node && row.Status && ports[row.Port] == "" {
				violations = append(violations, fmt.Sprintf("%s: %s/%d is reported healthy but is not running", final.Node, row.Service, row.Number))
			}
		}
	}
	return violations
}

func checkRecoveryTime(r *Record) []string {
	reverted := int64(0)
	for _, injection := range r.Injections {
		reverted = max(reverted, injection.Injected, injection.Reverted)
	}
	took := float64(r.Recovered-reverted) / 1e6
	switch {
	case r.Recovered == 0:
		return []string{cmp.Or(r.RecoveryError, "reason unknown")}
	case r.Recovered-reverted > r.RecoveryLimit:
		return []string{fmt.Sprintf("recovery took %.1f s, the limit is %.0f s", took, float64(r.RecoveryLimit)/1e6)}
	}
	return nil
}

// The growth that does not count as a leak, because garbage collection, pools and caches fluctuate.
const (
	extraGoroutines     = 60
	extraDescriptors    = 40
	extraMemory         = 48 << 20
	extraDisk           = 64 // MiB; the log grows until a snapshot, and its file does not shrink while orchd runs
	extraDeadContainers = 3  // the engine removes them one at a time
)

func checkNoLeaks(r *Record) (violations []string) {
	for _, n := range r.Nodes {
		if n.After.At == 0 || n.After.Fault != "" {
			violations = append(violations, fmt.Sprintf("%s does not respond: %s", n.ID, n.After.Fault))
			continue
		}
		for _, f := range []struct {
			what          string
			was, is, more float64
		}{
			{"goroutines", float64(n.Before.Goroutines), float64(n.After.Goroutines), extraGoroutines},
			{"descriptors", float64(n.Before.Descriptors), float64(n.After.Descriptors), extraDescriptors},
			{"MiB", n.Before.Memory / (1 << 20), n.After.Memory / (1 << 20), extraMemory >> 20},
			{"MiB of disk", float64(n.Before.Disk), float64(n.After.Disk), extraDisk},
			{"dead containers", float64(n.Before.Dead), float64(n.After.Dead), extraDeadContainers},
		} {
			if f.is > f.was+f.more {
				violations = append(violations, fmt.Sprintf("%s had %.0f %s before and has %.0f now", n.ID, f.was, f.what, f.is))
			}
		}
	}
	return violations
}

func checkFailedRequests(r *Record) (violations []string) {
	for _, q := range r.Requests {
		if !q.Failed() {
			continue
		}
		if cause := failureCause(r, q); !slices.Contains(acceptableCauses, cause) {
			violations = append(violations, fmt.Sprintf("request at %.2f s through %s failed after %.2f s: %s", float64(q.At-r.Began)/1e6, q.To, float64(q.Took)/1e6, cause))
		}
	}
	if len(r.Requests) == 0 {
		violations = append(violations, "no request was sent")
	}
	return violations
}
