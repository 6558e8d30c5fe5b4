package api

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// maxRequestGroups limits the paths that one response tells apart.
const maxRequestGroups = 5000

// requestGroups has keys with only the service, method, path and status.
type requestGroups map[RequestGroup]*requestGroup

type requestGroup struct {
	RequestGroup
	// durations counts the requests by their milliseconds, rounded to three digits to bound its size.
	durations map[float64]uint64
}

func (groups requestGroups) add(r RecordedRequest) {
	key := RequestGroup{Service: r.Service, Method: r.Method, Path: r.Path, Status: r.Status}
	if groups[key] == nil && len(groups) >= maxRequestGroups {
		key.Method, key.Path = "", OtherPaths
	}
	if groups[key] == nil {
		groups[key] = &requestGroup{key, map[float64]uint64{}}
	}
	g := groups[key]
	g.Count += r.Count
	g.WorstMS = max(g.WorstMS, r.DurationMS, r.WorstMS)
	g.Last = r.At
	unit := math.Pow(10, math.Floor(math.Log10(max(1, r.DurationMS)))-2)
	g.durations[roundFigure(math.Round(r.DurationMS/unit)*unit)] += r.Count
}

func (groups requestGroups) sorted() []RequestGroup {
	out := []RequestGroup{}
	for _, g := range groups {
		var below uint64
		for _, ms := range slices.Sorted(maps.Keys(g.durations)) {
			if below += g.durations[ms]; 2*below >= g.Count {
				g.MedianMS = min(ms, g.WorstMS)
				break
			}
		}
		out = append(out, g.RequestGroup)
	}
	slices.SortFunc(out, func(a, b RequestGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Path, b.Path),
			cmp.Compare(a.Method, b.Method), a.Status-b.Status)
	})
	return out
}
