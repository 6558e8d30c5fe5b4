package chaos

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/scripts/chaos/observed"
)

// Finding is one way in which a promise was broken.
type Finding struct {
	Promise string `json:"promise"`
	What    string `json:"what"`
}

// promises are what must hold after every case.
var promises = []promise{
	{"what was acknowledged is on every node", acknowledged},
	{"equal state at equal index", equal},
	{"the invariants of the state", invariants},
	{"each turn is issued once", turns},
	{"writes are linearizable", linearizable},
	{"one leader a term", leaders},
	{"no two containers on one port, none without a row", containers},
	{"scaling as without the fault", scaled},
	{"healed in time", healed},
	{"memory, disk, goroutines and descriptors as before", atRest},
	{"only what was in flight on what died has failed", onlyInFlight},
}

// maxFindings of one promise are told; the rest is counted.
const maxFindings = 5

// Verify holds a record against every promise, and those of its case.
func Verify(r *Record, also ...promise) (found []Finding) {
	for _, p := range slices.Concat(promises, also) {
		broken := p.check(r)
		for i, what := range broken {
			if i == maxFindings {
				found = append(found, Finding{p.name, fmt.Sprintf("and %d more", len(broken)-i)})
				break
			}
			found = append(found, Finding{p.name, what})
		}
	}
	return found
}

func equal(r *Record) (broken []string) {
	for _, l := range r.Left[min(1, len(r.Left)):] {
		first := r.Left[0]
		if l.State.Applied != first.State.Applied {
			broken = append(broken, fmt.Sprintf("%s stands at index %d, %s at %d", l.Node, l.State.Applied, first.Node, first.State.Applied))
		} else if !bytes.Equal(l.Bytes, first.Bytes) {
			broken = append(broken, fmt.Sprintf("%s and %s differ at index %d", l.Node, first.Node, l.State.Applied))
		}
	}
	if len(r.Left) != len(r.Nodes) {
		broken = append(broken, fmt.Sprintf("%d of %d nodes gave their state", len(r.Left), len(r.Nodes)))
	}
	return broken
}

func invariants(r *Record) (broken []string) {
	for _, l := range r.Left {
		if err := fsm.Check(l.State); err != nil {
			broken = append(broken, l.Node+": "+err.Error())
		}
	}
	return broken
}

// turns of the cluster; local ones are each node's own, and may be equal.
func turns(r *Record) (broken []string) {
	had := map[string]observed.Request{}
	for _, q := range r.Requests {
		if q.Turn == "" || strings.HasSuffix(q.Turn, " local") {
			continue
		}
		turn, _, _ := strings.Cut(q.Turn, " ")
		if other, twice := had[turn]; twice {
			broken = append(broken, fmt.Sprintf("turn %s went to %s through %s and to %s through %s", turn, other.Container, other.To, q.Container, q.To))
		}
		had[turn] = q
	}
	return broken
}

func leaders(r *Record) (broken []string) {
	won := map[uint64]string{}
	for _, e := range r.Elections {
		if other, ok := won[e.Term]; ok && other != e.Node {
			broken = append(broken, fmt.Sprintf("%s and %s were both elected in term %d", other, e.Node, e.Term))
		}
		won[e.Term] = e.Node
	}
	if len(won) == 0 {
		broken = append(broken, "no node tells of an election, not even of the first")
	}
	return broken
}

func containers(r *Record) (broken []string) {
	for _, l := range r.Left {
		ports := map[int]string{}
		for _, c := range l.Containers {
			if other, taken := ports[c.Port]; taken {
				broken = append(broken, fmt.Sprintf("%s: %s and %s are both on port %d", l.Node, other, c.Name, c.Port))
			}
			ports[c.Port] = c.Name
			if !slices.ContainsFunc(l.State.Containers, func(row fsm.Container) bool {
				return row.Node == l.Node && row.Service == c.Service && row.Number == c.Number && row.Port == c.Port
			}) {
				broken = append(broken, fmt.Sprintf("%s: %s runs on port %d without a row", l.Node, c.Name, c.Port))
			}
		}
		for _, row := range l.State.Containers {
			if row.Node == l.Node && row.Status && ports[row.Port] == "" {
				broken = append(broken, fmt.Sprintf("%s: %s/%d is called healthy and does not run", l.Node, row.Service, row.Number))
			}
		}
	}
	return broken
}

func healed(r *Record) []string {
	mended := int64(0)
	for _, b := range r.Strikes {
		mended = max(mended, b.Struck, b.Mended)
	}
	took := float64(r.Healed-mended) / 1e6
	switch {
	case r.Healed == 0:
		return []string{cmp.Or(r.Unhealed, "nobody knows why not")}
	case r.Healed-mended > r.Within:
		return []string{fmt.Sprintf("it took %.1f s, %.0f s are the bound", took, float64(r.Within)/1e6)}
	}
	return nil
}

// What a node may have more than before without having lost it: collectors, pools and caches breathe.
const (
	moreGoroutines  = 60
	moreDescriptors = 40
	moreMemory      = 48 << 20
	moreDisk        = 64 // MiB: the log grows until a snapshot, and its file never shrinks
	moreDead        = 3  // containers: the engine removes them one by one
)

func atRest(r *Record) (broken []string) {
	for _, n := range r.Nodes {
		if n.Again.At == 0 || n.Again.Fault != "" {
			broken = append(broken, fmt.Sprintf("%s does not answer: %s", n.ID, n.Again.Fault))
			continue
		}
		for _, f := range []struct {
			what          string
			was, is, more float64
		}{
			{"goroutines", float64(n.Rest.Goroutines), float64(n.Again.Goroutines), moreGoroutines},
			{"descriptors", float64(n.Rest.Descriptors), float64(n.Again.Descriptors), moreDescriptors},
			{"MiB", n.Rest.Memory / (1 << 20), n.Again.Memory / (1 << 20), moreMemory >> 20},
			{"MiB on its disk", float64(n.Rest.Disk), float64(n.Again.Disk), moreDisk},
			{"dead containers", float64(n.Rest.Dead), float64(n.Again.Dead), moreDead},
		} {
			if f.is > f.was+f.more {
				broken = append(broken, fmt.Sprintf("%s had %.0f %s and has %.0f", n.ID, f.was, f.what, f.is))
			}
		}
	}
	return broken
}

func onlyInFlight(r *Record) (broken []string) {
	for _, q := range r.Requests {
		if !q.Failed() {
			continue
		}
		if why := cause(r, q); why != toTheLost && why != inFlight && why != tooMany {
			broken = append(broken, fmt.Sprintf("%.2f s after the beginning, through %s, after %.2f s: %s", float64(q.At-r.Began)/1e6, q.To, float64(q.Took)/1e6, why))
		}
	}
	if len(r.Requests) == 0 {
		broken = append(broken, "no request was made")
	}
	return broken
}
