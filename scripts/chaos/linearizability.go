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
	"orch/scripts/chaos/observed"
)

// checkAcknowledged: every revision that orchctl was told of is there, as it was written. Only the
// newest are kept; the older ones are held by the numbers, which linearizable looks at.
func checkAcknowledged(r *Record) (violations []string) {
	for _, l := range r.FinalStates {
		kept := map[uint64]string{}
		newest := uint64(0)
		for _, v := range ledgerRevisions(l.State) {
			kept[v.Number], newest = v.Why, max(newest, v.Number)
		}
		for _, w := range r.Writes {
			why, there := kept[w.Revision]
			switch {
			case w.Revision == 0:
			case w.Revision > newest:
				violations = append(violations, fmt.Sprintf("%s knows of revision %d at most, %d was acknowledged to %s", l.Node, newest, w.Revision, w.Why))
			case there && why != w.Why:
				violations = append(violations, fmt.Sprintf("%s has %q as revision %d, which was acknowledged to %s", l.Node, why, w.Revision, w.Why))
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

// linearizabilityTimeout is how long the search for an order may take: a second is usual.
const linearizabilityTimeout = 30 * time.Second

// LedgerVersion is what the ledger is at a time.
type LedgerVersion struct {
	Revision uint64 `json:"revision"`
	Why      string `json:"why"`
}

// ledgerModel: each write makes the next revision, and is told its number.
func ledgerModel(first LedgerVersion) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return first },
		Step: func(state, input, output any) (bool, any) {
			was := state.(LedgerVersion)
			if input == nil { // a look at the newest
				return output.(LedgerVersion) == was, was
			}
			next := LedgerVersion{was.Revision + 1, input.(string)}
			return output.(uint64) == next.Revision, next
		},
	}
}

// checkLinearizable: there is an order of all writes, in which each comes between its beginning and its end,
// that explains every number that was told, and what is there at last.
func checkLinearizable(r *Record) []string {
	if len(r.FinalStates) == 0 {
		return []string{"no node gave its state"}
	}
	var ops []porcupine.Operation
	for i, w := range committedWrites(r) {
		ops = append(ops, porcupine.Operation{ClientId: i, Input: w.Why, Call: w.At, Output: w.Revision, Return: cmp.Or(w.Ended, math.MaxInt64)})
	}
	for i, l := range r.FinalStates {
		if all := ledgerRevisions(l.State); len(all) > 0 {
			newest := all[len(all)-1]
			ops = append(ops, porcupine.Operation{ClientId: len(r.Writes) + i, Call: r.Ended, Return: r.Ended + 1, Output: LedgerVersion{newest.Number, newest.Why}})
		}
	}
	switch porcupine.CheckOperationsTimeout(ledgerModel(r.Ledger), ops, linearizabilityTimeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return []string{fmt.Sprintf("no order of %d writes was found in %s", len(ops), linearizabilityTimeout)}
	}
	return []string{fmt.Sprintf("no order explains the %d writes", len(ops))}
}

// committedWrites are the writes that have come to pass. Of some nobody was told: they are the ones that a
// node still names, and those that the numbers between the others ask for, first come first served:
// any later one would explain less. The rest may never have happened, which is always possible.
func committedWrites(r *Record) (all []observed.Write) {
	missing, newest := map[uint64]bool{}, r.Ledger.Revision
	named := map[string]uint64{}
	for _, l := range r.FinalStates {
		for _, v := range ledgerRevisions(l.State) {
			named[v.Why], newest = v.Number, max(newest, v.Number)
		}
	}
	for n := r.Ledger.Revision + 1; n <= newest; n++ {
		missing[n] = true
	}
	var unknown []observed.Write
	for _, w := range r.Writes {
		if w.Ended == 0 {
			w.Revision = named[w.Why]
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

// mergeWrites merges what an operator told at the beginning and at the end of each write.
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
