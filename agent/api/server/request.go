package server

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

var requestRoutes = []route{
	{"GET /v1/requests", (*Server).searchRequests, anyRole, checkedByHandler, read("requests")},
}

// readRequestQuery returns the search of the stored lines, and how many requests to list.
func readRequestQuery(r *http.Request) (api.LogSearch, int, error) {
	q, err := readLogSearch(r, requestLogs)
	if err != nil {
		return q, 0, err
	}

	v := r.URL.Query()
	q = api.LogSearch{Requests: true, Sources: distinct(v["service"]), Project: q.Project, Since: q.Since,
		Until: q.Until}

	// A quotation mark within a value is escaped, so a path cannot match these.
	if failed, slow := v.Get("failed") == "1", v.Get("slow") == "1"; failed && !slow {
		q.Grep = `"failed":true`
	} else if slow && !failed {
		q.Grep = `"slow":true`
	}

	for _, name := range q.Sources {
		if !api.ValidLogSource(name + "/1") {
			return q, 0, api.BadRequestf("invalid name %.80q: expected a service, such as web", name)
		}
	}

	each, err := queryInt(r, "each")
	if err == nil && (each < 0 || each > api.MaxLogTail) {
		err = api.BadRequestf("invalid each=%d: expected 1 to %d, or 0 for groups", each, api.MaxLogTail)
	}

	return q, each, err
}

func (s *Server) searchRequests(w http.ResponseWriter, r *http.Request) {
	q, each, err := readRequestQuery(r)
	if v := s.view(); err == nil && (v.AtLevel() < fsm.DeploymentLevel || s.backend.LogSearch == nil) {
		err = levelError(v, "recorded requests", fsm.DeploymentLevel)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	out := api.RequestReport{Notices: []api.LogEntry{}}
	groups := newRequestSummary()
	latest := latestRequests{limit: each}
	mask := s.secretMask(r)
	seesAddresses := s.identify(r).Role != fsm.RoleRead

	err = s.searchLogsInScope(r.Context(), q, func(e api.LogEntry) error {
		var request api.RecordedRequest
		if e.Notice != "" {
			if e.Notice != api.LogRevision { // each request has its own
				out.Notices = append(out.Notices, e)
			}
			return nil
		}

		if json.Unmarshal([]byte(e.Line), &request) != nil { // the notice about its damaged file follows
			return nil
		}

		request.At = e.At
		request.Service = e.Service
		request.Node = e.Node
		request.Path = mask.Hide(e.Service, request.Path)
		request.ID = mask.Hide(e.Service, request.ID)
		if !seesAddresses {
			request.Client = clientNetwork(request.Client)
		}
		out.Count += request.Count

		if each == 0 {
			groups.add(request)
		} else {
			latest.add(request)
		}

		return nil
	})

	out.Groups, out.Requests = groups.sorted(), latest.sorted()
	reply(w, out, err)
}

// clientNetwork returns the /24 or /48 of an address, which is as much as 'orchctl clients' shows.
func clientNetwork(client string) string {
	addr, err := netip.ParseAddr(client)
	if err != nil {
		return ""
	}

	bits := 48
	if addr.Is4() {
		bits = 24
	}
	return netip.PrefixFrom(addr, bits).Masked().String()
}

// maxRequestGroups limits the paths that one response tells apart, among refusals and among other requests.
const maxRequestGroups = 5000

// requestSummary groups refusals apart from the other requests.
type requestSummary struct{ refusals, others requestGroups }

func newRequestSummary() requestSummary { return requestSummary{requestGroups{}, requestGroups{}} }

func (s requestSummary) add(r api.RecordedRequest) {
	if r.IsRefusal() {
		s.refusals.add(r)
	} else {
		s.others.add(r)
	}
}

func (s requestSummary) sorted() []api.RequestGroup {
	return append(s.others.sorted(), s.refusals.sorted()...)
}

// latestRequests keeps the last requests that were added, up to limit.
type latestRequests struct {
	limit            int
	refusals, others []api.RecordedRequest
}

func (l *latestRequests) add(r api.RecordedRequest) {
	if r.IsRefusal() {
		l.refusals = lastRequests(append(l.refusals, r), l.limit)
	} else {
		l.others = lastRequests(append(l.others, r), l.limit)
	}
}

// sorted returns the oldest first. Refusals get half of the limit, and whatever the others leave.
func (l *latestRequests) sorted() []api.RecordedRequest {
	refusals := lastRequests(l.refusals, max(l.limit/2, l.limit-len(l.others)))
	others := lastRequests(l.others, l.limit-len(refusals))

	out := append(append([]api.RecordedRequest{}, others...), refusals...)
	slices.SortStableFunc(out, func(a, b api.RecordedRequest) int { return a.At.Compare(b.At) })
	return out
}

func lastRequests(list []api.RecordedRequest, n int) []api.RecordedRequest {
	return list[max(0, len(list)-n):]
}

// requestGroups has keys without the counts, the times and the last request.
type requestGroups map[api.RequestGroup]*requestGroup

type requestGroup struct {
	api.RequestGroup
	// durations counts the requests by their milliseconds, rounded to three digits to bound its size.
	durations map[float64]uint64
}

func (groups requestGroups) add(r api.RecordedRequest) {
	key := api.RequestGroup{Service: r.Service, Method: r.Method, Path: r.Path, Status: r.Status, Reason: r.Reason}
	key.Refusal = r.IsRefusal()
	if r.Service == api.NoService {
		key.Host = r.Host
	}
	if groups[key] == nil && len(groups) >= maxRequestGroups {
		key.Method, key.Host = "", ""
		key.Path = api.OtherPaths
	}
	if groups[key] == nil {
		groups[key] = &requestGroup{key, map[float64]uint64{}}
	}
	g := groups[key]
	g.Count += r.Count
	g.WorstMS = max(g.WorstMS, r.DurationMS, r.WorstMS)
	g.Last = r.At
	g.LastID, g.LastClient = r.ID, r.Client
	unit := math.Pow(10, math.Floor(math.Log10(max(1, r.DurationMS)))-2)
	g.durations[roundFigure(math.Round(r.DurationMS/unit)*unit)] += r.Count
}

func (groups requestGroups) sorted() []api.RequestGroup {
	out := []api.RequestGroup{}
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
	slices.SortFunc(out, func(a, b api.RequestGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Path, b.Path),
			cmp.Compare(a.Method, b.Method), a.Status-b.Status, cmp.Compare(a.Reason, b.Reason),
			cmp.Compare(a.Host, b.Host))
	})
	return out
}
