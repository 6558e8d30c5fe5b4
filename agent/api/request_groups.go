package api

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// maxRequestGroups limits the paths that one response tells apart, among refusals and among other requests.
const maxRequestGroups = 5000

// requestSummary groups refusals apart from the other requests.
type requestSummary struct{ refusals, others requestGroups }

func newRequestSummary() requestSummary { return requestSummary{requestGroups{}, requestGroups{}} }

func (s requestSummary) add(r RecordedRequest) {
	if r.IsRefusal() {
		s.refusals.add(r)
	} else {
		s.others.add(r)
	}
}

func (s requestSummary) sorted() []RequestGroup {
	return append(s.others.sorted(), s.refusals.sorted()...)
}

// latestRequests keeps the last requests that were added, up to limit.
type latestRequests struct {
	limit            int
	refusals, others []RecordedRequest
}

func (l *latestRequests) add(r RecordedRequest) {
	if r.IsRefusal() {
		l.refusals = lastRequests(append(l.refusals, r), l.limit)
	} else {
		l.others = lastRequests(append(l.others, r), l.limit)
	}
}

// sorted returns the oldest first. Refusals get half of the limit, and whatever the others leave.
func (l *latestRequests) sorted() []RecordedRequest {
	refusals := lastRequests(l.refusals, max(l.limit/2, l.limit-len(l.others)))
	others := lastRequests(l.others, l.limit-len(refusals))

	out := append(append([]RecordedRequest{}, others...), refusals...)
	slices.SortStableFunc(out, func(a, b RecordedRequest) int { return a.At.Compare(b.At) })
	return out
}

func lastRequests(list []RecordedRequest, n int) []RecordedRequest { return list[max(0, len(list)-n):] }

// requestGroups has keys without the counts and times.
type requestGroups map[RequestGroup]*requestGroup

type requestGroup struct {
	RequestGroup
	// durations counts the requests by their milliseconds, rounded to three digits to bound its size.
	durations map[float64]uint64
}

func (groups requestGroups) add(r RecordedRequest) {
	key := RequestGroup{Service: r.Service, Method: r.Method, Path: r.Path, Status: r.Status, Reason: r.Reason}
	key.Refusal = r.IsRefusal()
	if r.Service == NoService {
		key.Host = r.Host
	}
	if groups[key] == nil && len(groups) >= maxRequestGroups {
		key.Method, key.Host = "", ""
		key.Path = OtherPaths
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
			cmp.Compare(a.Method, b.Method), a.Status-b.Status, cmp.Compare(a.Reason, b.Reason),
			cmp.Compare(a.Host, b.Host))
	})
	return out
}
