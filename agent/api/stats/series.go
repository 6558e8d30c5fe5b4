package stats

import "time"

const (
	// FineRange is how long memory holds figures by the second, and MaxRange by the minute.
	FineRange = 5 * time.Minute
	MaxRange  = 24 * time.Hour
	// MinuteRange is how long files hold them by the minute, and Retention by the hour.
	MinuteRange = 48 * time.Hour
	Retention   = 30 * 24 * time.Hour
	// MaxPoints limits the steps of a history, and MaxPeriodPoints those of any query.
	MaxPoints       = 360
	MaxPeriodPoints = int64(MinuteRange/time.Minute) + spareSlots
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
type series struct {
	seconds, minutes ring
	// The series has the figures from the second began on. Those before saved have been taken for the files.
	began, saved            int64
	failed, slow, abandoned onset
	outcomes                []timedOutcomes // within AlertWindow, oldest first
	requests                []timedRequests // likewise
}

func newSeries(began int64) *series {
	return &series{
		began: began, saved: began,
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
	// Totals makes the points the sum of Services, and asks for Report.Totals.
	Totals bool `json:"totals,omitempty"`
	// Services has names with spaces between them. A slice would keep programs from comparing queries.
	Services string `json:"services,omitempty"`
}

// End returns the second after the last step.
func (q Query) End() int64 { return q.From + q.Points*q.Step }

// HistoryQuery divides a range that ends at a second into steps. They start at multiples of their
// length, so that old points do not change from one query to the next.
func HistoryQuery(service string, end int64, span time.Duration) Query {
	seconds, step := int64(span/time.Second), int64(1)
	if span > FineRange {
		unit := resolution(seconds)
		step = unit * divideUp(seconds, unit*MaxPoints)
	}
	points := divideUp(seconds, step)
	return Query{Service: service, From: (divideUp(end, step) - points) * step, Step: step, Points: points}
}

// PeriodQuery covers the seconds from one up to another with the shortest steps that are still stored
// at now, and that give about as many points as limit, or fewer.
func PeriodQuery(from, end, now, limit int64) Query {
	unit := resolution(now - from)
	step := unit * divideUp(end-from, unit*limit)
	return Query{From: from / step * step, Step: step, Points: divideUp(end, step) - from/step}
}

// resolution returns the seconds that one stored sample covers at an age in seconds.
func resolution(age int64) int64 {
	if age > int64(MinuteRange/time.Second)+60 { // a range of exactly two days has aged by the time that it arrives
		return hour
	}
	return 60
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }

// timedSample is a sample with the second at which it began.
type timedSample struct {
	at int64
	Sample
}

// fineSamples returns the points of a query whose step is under a minute.
func (s *series) fineSamples(q Query) (out []Sample) {
	for i := range q.Points {
		out = append(out, s.seconds.sum(q.From+i*q.Step, q.From+(i+1)*q.Step))
	}
	return out
}

// oldest returns the second from which the series has every minute. Earlier ones are only in the files.
func (s *series) oldest() int64 {
	return max(s.began, (s.minutes.newest-int64(len(s.minutes.samples))+1)*60)
}

// minutesBetween returns copies of the minutes that begin from one second up to another, without gaps.
func (s *series) minutesBetween(from, end int64) (out []timedSample) {
	for minute := max(from, s.oldest()) / 60; minute*60 < end && minute <= s.minutes.newest; minute++ {
		if sample := s.minutes.sum(minute, minute+1); sample.Seconds > 0 {
			out = append(out, timedSample{max(minute*60, s.began), sample})
		}
	}
	return out
}
