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

// acknowledged: every revision that orchctl was told of is there, as it was written. Only the
// newest are kept; the older ones are held by the numbers, which linearizable looks at.
func acknowledged(r *Record) (broken []string) {
	for _, l := range r.Left {
		kept := map[uint64]string{}
		newest := uint64(0)
		for _, v := range revisions(l.State) {
			kept[v.Number], newest = v.Why, max(newest, v.Number)
		}
		for _, w := range r.Writes {
			why, there := kept[w.Revision]
			switch {
			case w.Revision == 0:
			case w.Revision > newest:
				broken = append(broken, fmt.Sprintf("%s knows of revision %d at most, %d was acknowledged to %s", l.Node, newest, w.Revision, w.Why))
			case there && why != w.Why:
				broken = append(broken, fmt.Sprintf("%s has %q as revision %d, which was acknowledged to %s", l.Node, why, w.Revision, w.Why))
			}
		}
	}
	return broken
}

func revisions(s *fsm.State) []fsm.Revision {
	if s == nil {
		return nil
	}
	sv, _ := s.Service(ledger)
	return sv.Revisions
}

// patience is how long the search for an order may take: a second is usual.
const patience = 30 * time.Second

// Version is what the ledger is at a time.
type Version struct {
	Revision uint64 `json:"revision"`
	Why      string `json:"why"`
}

// model: each write makes the next revision, and is told its number.
func model(first Version) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return first },
		Step: func(state, input, output any) (bool, any) {
			was := state.(Version)
			if input == nil { // a look at the newest
				return output.(Version) == was, was
			}
			next := Version{was.Revision + 1, input.(string)}
			return output.(uint64) == next.Revision, next
		},
	}
}

// linearizable: there is an order of all writes, in which each comes between its beginning and its end,
// that explains every number that was told, and what is there at last.
func linearizable(r *Record) []string {
	if len(r.Left) == 0 {
		return []string{"no node gave its state"}
	}
	var ops []porcupine.Operation
	for i, w := range ended(r) {
		ops = append(ops, porcupine.Operation{ClientId: i, Input: w.Why, Call: w.At, Output: w.Revision, Return: cmp.Or(w.Ended, math.MaxInt64)})
	}
	for i, l := range r.Left {
		if all := revisions(l.State); len(all) > 0 {
			newest := all[len(all)-1]
			ops = append(ops, porcupine.Operation{ClientId: len(r.Writes) + i, Call: r.Ended, Return: r.Ended + 1, Output: Version{newest.Number, newest.Why}})
		}
	}
	switch porcupine.CheckOperationsTimeout(model(r.Ledger), ops, patience) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return []string{fmt.Sprintf("no order of %d writes was found in %s", len(ops), patience)}
	}
	return []string{fmt.Sprintf("no order explains the %d writes", len(ops))}
}

// ended are the writes that have come to pass. Of some nobody was told: they are the ones that a
// node still names, and those that the numbers between the others ask for, first come first served:
// any later one would explain less. The rest may never have happened, which is always possible.
func ended(r *Record) (all []observed.Write) {
	missing, newest := map[uint64]bool{}, r.Ledger.Revision
	named := map[string]uint64{}
	for _, l := range r.Left {
		for _, v := range revisions(l.State) {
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

// known merges what an operator told at the beginning and at the end of each write.
func known(told []observed.Write) []observed.Write {
	var all []observed.Write
	at := map[string]int{}
	for _, w := range told {
		if i, ok := at[w.Why]; ok {
			all[i] = w
			continue
		}
		at[w.Why] = len(all)
		all = append(all, w)
	}
	return all
}
