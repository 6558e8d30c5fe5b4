package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/textfile"
)

const (
	// traceStep is the period over which a replay has one rate. Multiplying single seconds would also
	// multiply their random noise, which a site with more visitors does not have.
	traceStep = 10 * time.Second
	// tracePeakRate is the rate of the busiest step of a replay: 80% of what ten containers can serve.
	tracePeakRate = 80
)

var traceArgumentRE = regexp.MustCompile(`^(.+):(\d{1,6})-(\d{1,6})$`)

// trace is a part of a file of requests per second, scaled to tracePeakRate.
type trace struct {
	description string
	phases      []phase
}

// readTrace takes FILE:FROM-TO, in minutes since the start of the file.
func readTrace(argument string) (trace, error) {
	match := traceArgumentRE.FindStringSubmatch(argument)
	if match == nil {
		return trace{}, fmt.Errorf("expected a file and its minutes, such as day.txt:60-80, got %q", argument)
	}
	from, _ := strconv.Atoi(match[2])
	to, _ := strconv.Atoi(match[3])

	text, err := os.ReadFile(match[1])
	if err != nil {
		return trace{}, err
	}
	counts, err := parseCounts(string(text))
	if err != nil {
		return trace{}, err
	}

	phases, factor, err := replayPhases(counts, from, to)
	if err != nil {
		return trace{}, err
	}
	return trace{fmt.Sprintf("%s times %.3g", filepath.Base(argument), factor), phases}, nil
}

// parseCounts reads one whole number for each second, with any white space between them.
func parseCounts(text string) (counts []int, err error) {
	for i, line := range strings.Split(textfile.TrimBOM(text), "\n") {
		for field := range strings.FieldsSeq(line) {
			count, err := strconv.ParseUint(field, 10, 31)
			if err != nil {
				return nil, fmt.Errorf("line %d: expected the requests of a second, such as 12, got %.20q", i+1, field)
			}
			counts = append(counts, int(count))
		}
	}
	return counts, nil
}

// replayPhases scores the minutes from one up to another, after those that fill the autoscaler's window.
func replayPhases(counts []int, from, to int) (phases []phase, factor float64, err error) {
	lead, length := int(originalWindow/time.Minute), len(counts)/60
	if from < lead || to <= from || to > length {
		return nil, 0, fmt.Errorf("minutes %d-%d: expected a range after the first %d of the file's %d minutes",
			from, to, lead, length)
	}
	if sum(counts[from*60:to*60]) == 0 {
		return nil, 0, fmt.Errorf("minutes %d-%d have no requests: choose others", from, to)
	}

	var steps []int
	for step := range slices.Chunk(counts[(from-lead)*60:to*60], wholeSeconds(traceStep)) {
		steps = append(steps, sum(step))
	}
	peak := float64(slices.Max(steps))

	for i, requests := range steps {
		kind := scored
		if time.Duration(i)*traceStep < originalWindow {
			kind = unscored
		}
		phases = append(phases, phase{kind, tracePeakRate * float64(requests) / peak, traceStep})
	}
	return phases, tracePeakRate * traceStep.Seconds() / peak, nil
}

// peakReplicas serve tracePeakRate at 80% of their capacity.
const peakReplicas = 10

// traceCases returns a case for each trace and policy. Few workers and long requests keep the rate low,
// so that a small machine can run them side by side.
func traceCases(traces []trace, seed uint64) (cases []benchCase) {
	for i, tr := range traces {
		base := benchCase{
			kind: autoscaling, servers: []string{"gunicorn"}, check: pathCheck, replicas: minReplicas,
			workers: 2, work: 200 * time.Millisecond, phases: tr.phases, source: tr.description,
		}
		model := newQueueModel(base, seed)
		base.requestTarget = model.bestTarget()
		count := model.bestCount()

		for _, policy := range allPolicies {
			c := base
			c.name, c.policy = fmt.Sprintf("trace%d-%s", i+1, policy), policy
			if policy == fixedCount {
				c.replicas = peakReplicas
			} else {
				c.before, c.during = holdReplicas(count), resumeAutoscaling
			}
			cases = append(cases, c)
		}
	}
	return cases
}
