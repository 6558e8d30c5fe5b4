package main

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

var projects = []string{"red", "blue"}

// step is one operation or fault. Machines are counted from the one that has the project's volume
// when the round begins, so that a replay hits the same roles.
type step struct {
	op, project, service string
	node, via            int           // the machine that it concerns, and the one that runs orchctl
	delay                time.Duration // from the start of the round
	limit                time.Duration // when a fault ends, or a command gets Ctrl-C; 0 for never
}

// round is a set of steps that overlap. The cluster must settle after each.
type round []step

const stepFormat = "%s %s %s %d %d %d %d"

// String returns OP:PROJECT:SERVICE:NODE:VIA:DELAY:LIMIT, with times in milliseconds.
func (s step) String() string {
	return strings.ReplaceAll(fmt.Sprintf(stepFormat, s.op, s.project, s.service, s.node, s.via, s.delay.Milliseconds(), s.limit.Milliseconds()), " ", ":")
}

func (r round) String() string {
	var texts []string
	for _, s := range r {
		texts = append(texts, s.String())
	}
	return strings.Join(texts, "+")
}

// parseRounds reads rounds that are separated by spaces.
func parseRounds(text string) (rounds []round, err error) {
	for field := range strings.FieldsSeq(text) {
		var r round
		for part := range strings.SplitSeq(field, "+") {
			s, err := parseStep(part)
			if err != nil {
				return nil, fmt.Errorf("invalid step %q: expected %w", part, err)
			}
			r = append(r, s)
		}
		rounds = append(rounds, r)
	}
	return rounds, nil
}

// parseStep returns what it expects as the error.
func parseStep(text string) (s step, err error) {
	_, err = fmt.Sscanf(strings.ReplaceAll(text, ":", " ")+"\n", stepFormat+"\n", &s.op, &s.project, &s.service, &s.node, &s.via, &s.delay, &s.limit)
	switch {
	case err != nil || min(s.delay, s.limit) < 0:
		return s, errors.New("OP:PROJECT:SERVICE:NODE:VIA:DELAY:LIMIT with times in milliseconds, such as move:red:db:1:0:500:0")
	case operations[s.op].weight+faults[s.op].weight == 0:
		return s, fmt.Errorf("one of the operations %v or the faults %v", slices.Sorted(maps.Keys(operations)), slices.Sorted(maps.Keys(faults)))
	case !slices.Contains(projects, s.project) || !slices.Contains(services, s.service):
		return s, fmt.Errorf("one of the projects %v, and one of the services %v", projects, services)
	case min(s.node, s.via) < 0 || max(s.node, s.via) > 2:
		return s, errors.New("0, 1 or 2 as NODE and VIA")
	}
	s.delay, s.limit = s.delay*time.Millisecond, s.limit*time.Millisecond
	return s, nil
}

// generateRound returns the n-th round of a seed. Most of its steps concern one database, because
// races need a common object.
func generateRound(seed uint64, n int) (r round) {
	rng := rand.New(rand.NewPCG(seed, uint64(n)))
	milliseconds := func(from, to int) time.Duration { return time.Duration(from+rng.IntN(to-from)) * time.Millisecond }
	focus := projects[rng.IntN(len(projects))]
	newStep := func(op string) step {
		s := step{op: op, project: focus, service: "db", node: rng.IntN(3), via: rng.IntN(3), delay: milliseconds(0, 10_000)}
		if rng.IntN(4) == 0 {
			s.project = projects[rng.IntN(len(projects))]
		}
		if rng.IntN(3) == 0 {
			s.service = "web"
		}
		return s
	}
	for range 3 + rng.IntN(4) {
		s := newStep(pick(rng, operations))
		if rng.IntN(6) == 0 {
			s.limit = milliseconds(100, 2_000)
		}
		r = append(r, s)
	}
	for range rng.IntN(3) {
		s := newStep(pick(rng, faults))
		s.limit = milliseconds(1_000, 25_000)
		r = append(r, s)
	}
	slices.SortStableFunc(r, func(a, b step) int { return int(a.delay - b.delay) })
	return r
}

func pick(rng *rand.Rand, table map[string]operation) string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(table)) {
		names = append(names, slices.Repeat([]string{name}, table[name].weight)...)
	}
	return names[rng.IntN(len(names))]
}
