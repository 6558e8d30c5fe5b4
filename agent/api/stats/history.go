package stats

import "strings"

// totalStep is the most seconds of one sample in Report.Totals. Sample.Seconds has 16 bits.
const totalStep = 12 * hour

// historyReport responds to a query by the minute or longer.
func (r *Recorder) historyReport(q Query, files *Files) Report {
	r.mu.Lock()
	r.sampleIfDue()
	out, tcp := Report{Node: r.self, Capacity: r.resources.Capacity}, r.tcp
	r.mu.Unlock()

	read := func(name string) (points, totals []Sample) {
		points, totals = make([]Sample, q.Points), make([]Sample, divideUp(q.End()-q.From, totalStep))
		known, damaged := r.eachSample(name, q, files, func(s timedSample) {
			points[(s.at-q.From)/q.Step].extend(s.Sample)
			totals[(s.at-q.From)/totalStep].extend(s.Sample)
		})
		out.Damaged = out.Damaged || damaged
		if !known {
			return nil, nil
		}
		return points, totals
	}

	if q.From < 0 || q.Step > totalStep {
		return out
	}
	if !q.Totals {
		out.Points, _ = read(q.Service)
		return out
	}

	out.Points, out.Totals = make([]Sample, q.Points), map[string][]Sample{}
	_, out.Totals[""] = read("")

	services := strings.Fields(q.Services)
	for _, name := range services {
		var points []Sample
		points, out.Totals[name] = read(name)
		for i, p := range points {
			if tcp[name] && len(services) > 1 {
				p = p.WithoutLatency()
			}
			sum := &out.Points[i]
			sum.addCounts(p)
			sum.Seconds, sum.Usage = max(sum.Seconds, p.Seconds), sum.Usage.Plus(p.Usage)
		}
	}

	return out
}

// eachSample visits the samples of a service, or with "" of the node, that begin within a query. It reads
// the files only for what memory lacks, and without holding up the recording.
func (r *Recorder) eachSample(name string, q Query, files *Files, visit func(timedSample)) (known, damaged bool) {
	r.mu.Lock()
	s, filesEnd := r.services[name], q.End()
	if name == "" {
		s = r.node
	}

	var inMemory []timedSample
	if s != nil {
		inMemory, filesEnd = s.minutesBetween(q.From, q.End()), min(filesEnd, s.oldest())
	}
	r.mu.Unlock()

	if files != nil {
		damaged = files.read(name, q.From, filesEnd, visit)
	}

	for _, sample := range inMemory {
		if sample.at >= q.From && sample.at < q.End() {
			visit(sample)
		}
	}

	return s != nil || files != nil, damaged
}

// saveScope selects the minutes to save.
type saveScope bool

const (
	finishedMinutes saveScope = false
	allMinutes      saveScope = true // includes the unfinished minute and second
)

// takeUnsaved returns the minutes that it has not returned before, by service.
func (r *Recorder) takeUnsaved(scope saveScope) map[string][]timedSample {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.sampleIfDue()
	end := r.end / 60 * 60
	if scope == allMinutes {
		if in := r.read(); len(in.Responses) > 0 { // those of the unfinished second would be lost
			r.end++
			r.record(in, 1)
		}
		end += 60
	}

	out := map[string][]timedSample{}
	take := func(name string, s *series) {
		if s.saved < end {
			out[name], s.saved = s.minutesBetween(s.saved, end), end
		}
	}
	take("", r.node)

	for name, s := range r.services {
		take(name, s)
	}

	return out
}
