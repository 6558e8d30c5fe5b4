package stats

import "time"

const (
	// FineRange is how long figures are kept by the second, and MaxRange by the minute.
	FineRange = 5 * time.Minute
	MaxRange  = 24 * time.Hour
	// MaxPoints limits the steps of a query.
	MaxPoints = 360
	// spareSlots are kept in addition, because a query ends slightly in the past.
	spareSlots = 5
)

// ring holds the samples of the latest consecutive slots.
type ring struct {
	samples []Sample
	newest  int64
}

// add extends a slot that is not older than the newest. Slots that it skips become gaps.
func (r *ring) add(slot int64, s Sample) {
	size := int64(len(r.samples))
	for i := max(r.newest, slot-size) + 1; i <= slot; i++ {
		r.samples[i%size] = Sample{}
	}
	r.newest = slot
	r.samples[slot%size].extend(s)
}

// sum combines the slots from first up to, but not including, end.
func (r *ring) sum(first, end int64) (total Sample) {
	size := int64(len(r.samples))
	for i := max(first, r.newest-size+1, 0); i < min(end, r.newest+1); i++ {
		total.extend(r.samples[i%size])
	}
	return total
}

// series is the history of one service or of the node.
type series struct{ seconds, minutes ring }

func newSeries() *series {
	return &series{
		seconds: ring{samples: make([]Sample, FineRange/time.Second+spareSlots)},
		minutes: ring{samples: make([]Sample, MaxRange/time.Minute+spareSlots)},
	}
}

func (s *series) add(second int64, sample Sample) {
	s.seconds.add(second, sample)
	s.minutes.add(second/60, sample)
}

// Query selects Points steps of Step seconds, starting at From. With Current, it selects one step of
// every service instead, and the latest measurements.
type Query struct {
	Current bool   `json:"current,omitempty"`
	Service string `json:"service,omitempty"` // empty for the node itself
	From    int64  `json:"from"`
	Step    int64  `json:"step"`
	Points  int64  `json:"points"`
}

// HistoryQuery divides a range that ends at a second into steps. They start at multiples of their
// length, so that old points do not change from one query to the next.
func HistoryQuery(service string, end int64, span time.Duration) Query {
	seconds, step := int64(span/time.Second), int64(1)
	if span > FineRange {
		step = 60 * divideUp(seconds, 60*MaxPoints)
	}
	points := divideUp(seconds, step)
	return Query{Service: service, From: (divideUp(end, step) - points) * step, Step: step, Points: points}
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }

func (s *series) points(q Query) []Sample {
	r, unit := &s.seconds, int64(1)
	if q.Step >= 60 {
		r, unit = &s.minutes, 60
	}
	var out []Sample
	for i := range min(q.Points, MaxPoints) {
		start := q.From + i*q.Step
		out = append(out, r.sum(start/unit, (start+q.Step)/unit))
	}
	return out
}
