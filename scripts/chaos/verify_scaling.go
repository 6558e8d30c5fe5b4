package chaos

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/scripts/chaos/observed"
)

// windowTolerance is by how much the cluster's window may differ from the clients': it has whole seconds,
// and nodes tell their counts once a second.
const windowTolerance = 2 * time.Second

// checkScaling: the cluster has counted the requests that the clients have made, and has decided what
// these call for. A fault plays no part in either.
func checkScaling(r *Record) []string {
	if len(r.FinalStates) == 0 || len(r.Requests) == 0 || slices.ContainsFunc(r.Injections, func(b Injection) bool { return b.AddsLoad }) {
		return nil
	}
	sv, _ := r.FinalStates[0].State.Service(serviceName)
	if len(sv.Buckets) == 0 {
		return []string{"no request was counted"}
	}
	last := int64(0)
	for _, q := range r.Requests {
		last = max(last, q.At)
	}
	// What lies before the beginning is of the case before.
	window := min(time.Duration(sv.Spec.Scale.Window), time.Duration(last-r.Began)*time.Microsecond).Truncate(time.Second)
	least, most := r.countAnswered(last-(window-windowTolerance).Microseconds(), last), r.countAnswered(last-(window+windowTolerance).Microseconds(), last)
	most += r.countUnanswered()
	// The cluster's time is its own, so the last request is where both windows end.
	if counted := int(sv.Requests(r.lastSecond(sv.Buckets)*1000, window.Milliseconds())); counted < least-r.countUnreported() || counted > most {
		return []string{fmt.Sprintf("%d requests were counted in the last %s, and %d to %d were made", counted, window, least, most)}
	}
	// The cooldown keeps the number of the busiest window.
	for at := last; at > max(r.Began, last-time.Duration(sv.Spec.Scale.Cooldown).Microseconds()); at -= time.Second.Microseconds() {
		most = max(most, r.countAnswered(at-(window+windowTolerance).Microseconds(), at))
	}
	if from, to := expectedReplicas(sv, least), expectedReplicas(sv, most); sv.Decision.Desired < from || sv.Decision.Desired > to {
		return []string{fmt.Sprintf("%d containers were decided on, and the requests call for %d to %d: %s", sv.Decision.Desired, from, to, sv.Decision.Reason)}
	}
	return nil
}

// lastSecond is the cluster's second of the clients' last requests. One that was sent into a cut may
// arrive long after its client has given up: the kernel goes on sending it.
func (r *Record) lastSecond(buckets []fsm.Bucket) int64 {
	last, late := len(buckets)-1, len(r.Requests)-r.countAnswered(0, r.Ended)
	for i := last; i > 0; i-- {
		if late -= int(buckets[i].Count); late < 0 {
			break
		}
		if buckets[i].Second-buckets[i-1].Second > 1 {
			last = i - 1
		}
	}
	return buckets[last].Second
}

// expectedReplicas is the rule of docs/services.md, written down apart from the product's.
func expectedReplicas(sv fsm.Service, requests int) int {
	s := sv.Spec.Scale
	return min(max(requests/s.RequestsPerContainer+1, s.Min), s.Max)
}

// countAnswered counts the requests of a time that a node has answered.
func (r *Record) countAnswered(from, to int64) (n int) {
	for _, q := range r.Requests {
		if q.Code != 0 && q.At > from && q.At <= to {
			n++
		}
	}
	return n
}

// countUnanswered requests may have been counted or not. Each client has one of them at its end.
func (r *Record) countUnanswered() int {
	return len(r.Requests) - r.countAnswered(0, r.Ended) + observed.ClientsPerMachine*len(r.Nodes)
}

// countUnreported are the requests of the last second of what has died, whose count may have died with it.
func (r *Record) countUnreported() (n int) {
	for _, b := range r.Injections {
		if b.KillsContainers {
			n += r.countAnswered(b.From-time.Second.Microseconds(), b.From) / len(r.Nodes)
		}
	}
	return n
}
