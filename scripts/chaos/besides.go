package chaos

import (
	"cmp"
	"fmt"
	"slices"

	"orch/scripts/chaos/observed"
)

// promise is what must hold: a function of the record alone, which says what has broken it.
type promise struct {
	name  string
	check func(*Record) []string
}

// What must hold in some cases, besides the promises of all.
var (
	anotherLeads = promise{"another node leads", func(r *Record) []string {
		hit := r.Strikes[0]
		if !slices.ContainsFunc(r.glimpses(), func(g glimpse) bool { return g.At > hit.From && g.Leads && g.node != hit.Node }) {
			return []string{"none was seen to"}
		}
		return nil
	}}
	untouched = promise{"no container is replaced", func(r *Record) (broken []string) {
		return compare(r, func(a, b observed.Row) bool {
			return a.Node == b.Node && a.Port == b.Port && a.Generation == b.Generation
		})
	}}
	samePorts = promise{"numbers and ports stay", func(r *Record) (broken []string) {
		return compare(r, func(a, b observed.Row) bool { return a.Port == b.Port })
	}}
	answers   = promise{"hit machines still answer", goesOn}
	meanwhile = promise{"all are healthy before the fault ends", func(r *Record) []string {
		healthy, b := 0, r.Strikes[0]
		for _, g := range r.glimpses() {
			if b.Mending == 0 || g.At < b.Mending {
				healthy = g.healthy()
			}
		}
		if healthy < r.Wanted {
			return []string{fmt.Sprintf("%d of %d containers were", healthy, r.Wanted)}
		}
		return nil
	}}
	oneElection = promise{"at most one election", func(r *Record) []string {
		if n := len(r.electionsSince(r.Began)); n > 1 {
			return []string{fmt.Sprintf("there were %d", n)}
		}
		return nil
	}}
)

// compare holds the service's rows of the end against those of the beginning.
func compare(r *Record, same func(a, b observed.Row) bool) (broken []string) {
	all := r.glimpses()
	if len(all) == 0 {
		return []string{"no node was seen"}
	}
	after := map[int]observed.Row{}
	for _, row := range all[len(all)-1].Rows {
		if row.Service == service {
			after[row.Number] = row
		}
	}
	for _, row := range all[0].Rows {
		if row.Service != service {
			continue
		}
		if now, there := after[row.Number]; !there || !same(row, now) {
			broken = append(broken, fmt.Sprintf("%s/%d was on %s, port %d, generation %d, and is on %s, port %d, generation %d",
				service, row.Number, row.Node, row.Port, row.Generation, now.Node, now.Port, now.Generation))
		}
	}
	return broken
}

// goesOn: each machine that clients reach has answered while its fault lasted, or after one that
// heals by itself.
func goesOn(r *Record) (broken []string) {
	for _, b := range r.Strikes {
		if b.Lost {
			continue
		}
		answered, until := 0, cmp.Or(b.Mended, r.Ended)
		for _, q := range r.Requests {
			if q.To == b.IP && q.At >= b.Struck && q.End() <= until && !q.Failed() {
				answered++
			}
		}
		if answered == 0 {
			broken = append(broken, fmt.Sprintf("%s has answered nothing for %.0f s after %q", b.Node, float64(until-b.Struck)/1e6, b.Fault))
		}
	}
	return broken
}
