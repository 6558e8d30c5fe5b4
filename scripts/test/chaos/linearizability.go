package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"orch/fsm"
	"orch/scripts/test/chaos/observed"
)

// checkAcknowledged checks that every revision acknowledged to orchctl is stored as it was written, and no
// refused one. Only the newest revisions are kept; checkLinearizable covers older ones through their numbers.
func checkAcknowledged(r *Record) (violations []string) {
	for _, final := range r.FinalStates {
		stored := map[uint64]string{}
		newest := uint64(0)
		for _, v := range ledgerRevisions(final.State) {
			stored[v.Number], newest = v.Why, max(newest, v.Number)
		}
		for _, w := range r.Writes {
			storedWhy, ok := stored[w.Revision]
			switch {
			case w.Refused && slices.Contains(slices.Collect(maps.Values(stored)), w.Why):
				violations = append(violations, fmt.Sprintf("%s has %q, which was refused", final.Node, w.Why))
			case w.Revision == 0:
			case w.Revision > newest:
				violations = append(violations, fmt.Sprintf("the newest revision on %s is %d, but %d was acknowledged to %s", final.Node, newest, w.Revision, w.Why))
			case ok && storedWhy != w.Why:
				violations = append(violations, fmt.Sprintf("%s has %q as revision %d, which was acknowledged to %s", final.Node, storedWhy, w.Revision, w.Why))
			}
		}
	}
	return violations
}

func ledgerRevisions(s *fsm.State) []fsm.Revision {
	if s == nil {
		return nil
	}
	sv, _ := s.Service(ledgerName)
	return sv.Revisions
}

// linearizabilityTimeout limits the search for a valid order, which usually takes a second.
const linearizabilityTimeout = 30 * time.Second

// LedgerVersion is one revision of the ledger.
type LedgerVersion struct {
	Revision uint64 `json:"revision"`
	Why      string `json:"why"`
}

// ledgerModel models the ledger: each write creates the next revision and returns its number.
func ledgerModel(first LedgerVersion) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return first },
		Step: func(state, input, output any) (bool, any) {
			was := state.(LedgerVersion)
			if input == nil { // a read of the newest revision
				return output.(LedgerVersion) == was, was
			}
			next := LedgerVersion{was.Revision + 1, input.(string)}
			return output.(uint64) == next.Revision, next
		},
	}
}

// checkLinearizable checks that the writes can be ordered, each between its start and end, in a way
// that explains every returned revision number and the final state.
func checkLinearizable(r *Record) []string {
	if len(r.FinalStates) == 0 {
		return []string{"no node returned its state"}
	}
	var ops []porcupine.Operation
	for i, w := range committedWrites(r) {
		ops = append(ops, porcupine.Operation{ClientId: i, Input: w.Why, Call: w.At, Output: w.Revision, Return: cmp.Or(w.Ended, math.MaxInt64)})
	}
	for i, final := range r.FinalStates {
		if all := ledgerRevisions(final.State); len(all) > 0 {
			newest := all[len(all)-1]
			ops = append(ops, porcupine.Operation{ClientId: len(r.Writes) + i, Call: r.Ended, Return: r.Ended + 1, Output: LedgerVersion{newest.Number, newest.Why}})
		}
	}
	switch porcupine.CheckOperationsTimeout(ledgerModel(r.Ledger), ops, linearizabilityTimeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return []string{fmt.Sprintf("no valid order of %d writes was found in %s", len(ops), linearizabilityTimeout)}
	}
	return []string{fmt.Sprintf("no order explains the %d writes", len(ops))}
}

// committedWrites returns the writes that took effect. A write with an unknown outcome is included
// if a node still stores it, or if it is needed to fill a gap in the revision numbers. Gaps go to
// the earliest such writes, because later ones would allow fewer orders. The remaining writes may
// never have happened, which is always valid.
func committedWrites(r *Record) (all []observed.Write) {
	missing, newest := map[uint64]bool{}, r.Ledger.Revision
	storedRevision := map[string]uint64{}
	for _, final := range r.FinalStates {
		for _, v := range ledgerRevisions(final.State) {
			storedRevision[v.Why], newest = v.Number, max(newest, v.Number)
		}
	}
	for n := r.Ledger.Revision + 1; n <= newest; n++ {
		missing[n] = true
	}
	var unknown []observed.Write
	for _, w := range r.Writes {
		if w.Ended == 0 {
			w.Revision = storedRevision[w.Why]
		}
		switch {
		case w.Refused:
		case w.Revision == 0:
			unknown = append(unknown, w)
		default:
			delete(missing, w.Revision)
			all = append(all, w)
		}
	}
	slices.SortFunc(unknown, func(a, b observed.Write) int { return cmp.Compare(a.At, b.At) })
	for i, n := range slices.Sorted(maps.Keys(missing)) {
		if i < len(unknown) {
			unknown[i].Revision = n
			all = append(all, unknown[i])
		}
	}
	return all
}

// mergeWrites merges the start and end reports of each write.
func mergeWrites(reported []observed.Write) []observed.Write {
	var all []observed.Write
	at := map[string]int{}
	for _, w := range reported {
		if i, ok := at[w.Why]; ok {
			all[i] = w
			continue
		}
		at[w.Why] = len(all)
		all = append(all, w)
	}
	return all
}
