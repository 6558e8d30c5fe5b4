package chaos

import (
	"cmp"
	"fmt"
	"slices"

	"orch/scripts/test/chaos/observed"
)

// property is a condition that must hold. check depends only on the record and returns the
// violations.
type property struct {
	name  string
	check func(*Record) []string
}

// Properties that only some cases check, in addition to commonProperties.
var (
	leaderChanges = property{"another node becomes leader", func(r *Record) []string {
		injection := r.Injections[0]
		if !slices.ContainsFunc(r.freshSamples(), func(sample nodeSample) bool {
			return sample.At > injection.From && sample.IsLeader && sample.node != injection.Node
		}) {
			return []string{"no other leader was observed"}
		}
		return nil
	}}
	noReplacements = property{"no container is replaced", func(r *Record) (violations []string) {
		return compareRows(r, func(a, b observed.Row) bool {
			return a.Node == b.Node && a.Port == b.Port && a.Generation == b.Generation
		})
	}}
	samePorts = property{"numbers and ports stay", func(r *Record) (violations []string) {
		return compareRows(r, func(a, b observed.Row) bool { return a.Port == b.Port })
	}}
	keepsServing       = property{"affected machines keep serving", checkKeepsServing}
	healthyDuringFault = property{"all are healthy before the fault ends", func(r *Record) []string {
		healthy, injection := 0, r.Injections[0]
		for _, sample := range r.freshSamples() {
			if injection.Reverting == 0 || sample.At < injection.Reverting {
				healthy = sample.healthyCount()
			}
		}
		if healthy < r.Wanted {
			return []string{fmt.Sprintf("only %d of %d containers were healthy", healthy, r.Wanted)}
		}
		return nil
	}}
	oneElection = property{"at most one election", func(r *Record) []string {
		if n := len(r.electionsSince(r.Began)); n > 1 {
			return []string{fmt.Sprintf("there were %d elections", n)}
		}
		return nil
	}}
)

// compareRows compares the service's rows at the end of a run with those at the start.
func compareRows(r *Record, same func(a, b observed.Row) bool) (violations []string) {
	all := r.freshSamples()
	if len(all) == 0 {
		return []string{"no node was sampled"}
	}
	after := map[int]observed.Row{}
	for _, row := range all[len(all)-1].Rows {
		if row.Service == serviceName {
			after[row.Number] = row
		}
	}
	for _, row := range all[0].Rows {
		if row.Service != serviceName {
			continue
		}
		if now, ok := after[row.Number]; !ok || !same(row, now) {
			violations = append(violations, fmt.Sprintf("%s/%d changed from %s, port %d, generation %d to %s, port %d, generation %d",
				serviceName, row.Number, row.Node, row.Port, row.Generation, now.Node, now.Port, now.Generation))
		}
	}
	return violations
}

// checkKeepsServing checks that each affected machine that clients can reach served a request while
// its fault lasted, or afterwards if the fault needs no revert.
func checkKeepsServing(r *Record) (violations []string) {
	for _, injection := range r.Injections {
		if injection.MachineLost {
			continue
		}
		served, until := 0, cmp.Or(injection.Reverted, r.Ended)
		for _, q := range r.Requests {
			if q.To == injection.IP && q.At >= injection.Injected && q.End() <= until && !q.Failed() {
				served++
			}
		}
		if served == 0 {
			violations = append(violations, fmt.Sprintf("%s served no request for %.0f s after %q", injection.Node, float64(until-injection.Injected)/1e6, injection.Fault))
		}
	}
	return violations
}
