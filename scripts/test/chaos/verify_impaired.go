package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/scripts/test/chaos/observed"
)

const (
	// namingLimit is how soon a node that half works must be named.
	namingLimit = time.Minute
	// clearingLimit is how long a run waits for the last report to end once the cluster is healthy.
	clearingLimit = time.Minute

	notificationSource = "a notification"
	eventNodeImpaired  = "node-impaired"
)

// Properties of the cases in which a node half works. Their first fault is the one that impairs it.
var (
	nodeIsNamed     = property{"every status and a notification name that node, and no other", checkNodeIsNamed}
	noScalingAdvice = property{"nothing advises scaling", checkNoScalingAdvice}
	nothingMoves    = property{"nothing that works is moved", checkNothingMoves}
	impairmentEnds  = property{"the reports end after the fault", checkImpairmentEnds}
	updateSkipsStop = property{"the update finishes, and names what still runs", checkUpdateSkipsStop}
)

// nodeReport is a statement that a node half works.
type nodeReport struct {
	at                       int64
	source, what, node, text string
}

func (n nodeReport) describe(r *Record) string {
	seconds := float64(n.at-r.Began) / 1e6
	return fmt.Sprintf("at %.0f s, %s reported %s: %s", seconds, n.source, impairmentKey(n.what, n.node), n.text)
}

// nodeReports returns the first report of each source about each impairment.
func (r *Record) nodeReports() (all []nodeReport) {
	add := func(report nodeReport) {
		isSame := func(o nodeReport) bool {
			return o.source == report.source && o.what == report.what && o.node == report.node
		}
		if !slices.ContainsFunc(all, isSame) {
			all = append(all, report)
		}
	}

	for _, source := range slices.Sorted(maps.Keys(r.statuses)) {
		for _, status := range r.statuses[source] {
			for _, i := range status.Impaired {
				if namesNode(i) {
					add(nodeReport{status.At, source, i.What, i.Node, i.Reason + "; " + i.Meaning})
				}
			}
		}
	}

	for _, n := range r.Notifications {
		what, node, _ := strings.Cut(n.Key, "@")
		if n.Type == "problem" && namesNode(observed.Impairment{What: what, Node: node}) {
			add(nodeReport{n.At, notificationSource, what, node, n.Text})
		}
	}
	return all
}

// impairedEvents returns the events of this run that marked a node.
func (r *Record) impairedEvents() []fsm.Event {
	if len(r.FinalStates) == 0 {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(r.FinalStates[0].State.Events), func(e fsm.Event) bool {
		return e.Kind != eventNodeImpaired || e.Index <= r.Nodes[0].Before.Applied
	})
}

// mayName reports whether a fault justifies naming a node. A broken link can be blamed on either end.
func (r *Record) mayName(what, node string) bool {
	return slices.ContainsFunc(r.Injections, func(i Injection) bool {
		return i.Impairs == what && (what == impairedNetwork || i.Node == node)
	})
}

func checkNoFalseAlarms(r *Record) (violations []string) {
	for _, report := range r.nodeReports() {
		if !r.mayName(report.what, report.node) {
			violations = append(violations, report.describe(r))
		}
	}

	for _, e := range r.impairedEvents() {
		if !r.mayName(impairedNetwork, e.Node) && !r.mayName(impairedEngine, e.Node) {
			violations = append(violations, e.Node+" was marked: "+e.Reason)
		}
	}
	return violations
}

// namingTimes returns the seconds from the first fault until each source named its node.
func namingTimes(r *Record) map[string]float64 {
	fault := r.Injections[0]
	times := map[string]float64{}
	for _, report := range r.nodeReports() {
		if report.what == fault.Impairs && report.node == fault.Node {
			times[report.source] = float64(report.at-fault.Injected) / 1e6
		}
	}
	return times
}

func checkNodeIsNamed(r *Record) (violations []string) {
	fault := r.Injections[0]
	sources := []string{dashboardSource, notificationSource}
	for _, n := range r.Nodes {
		sources = append(sources, n.ID)
	}

	times := namingTimes(r)
	for _, source := range sources {
		if took, named := times[source]; !named {
			violations = append(violations, source+" never reported "+impairmentKey(fault.Impairs, fault.Node))
		} else if took > namingLimit.Seconds() {
			violations = append(violations, fmt.Sprintf("%s took %.1f s, the limit is %s", source, took, namingLimit))
		}
	}

	for _, report := range r.nodeReports() {
		if report.node != fault.Node {
			violations = append(violations, report.describe(r))
		}
	}

	return slices.Concat(violations, checkStillNamed(r), checkOnlyThatNodeIsMarked(r))
}

// checkStillNamed finds reports that ended while the fault lasted. It allows gaps, because a status leaves out the
// nodes that are slow to respond.
func checkStillNamed(r *Record) (violations []string) {
	fault := r.Injections[0]
	namesFault := func(i observed.Impairment) bool { return i.What == fault.Impairs && i.Node == fault.Node }
	for _, source := range slices.Sorted(maps.Keys(r.statuses)) {
		due, missed := 0, 0
		for _, status := range r.statuses[source] {
			if status.At > fault.Injected+namingLimit.Microseconds() && status.At < fault.Reverting {
				due++
				if !slices.ContainsFunc(status.Impaired, namesFault) {
					missed++
				}
			}
		}

		if missed > due/4 {
			violations = append(violations, fmt.Sprintf("%s later left it out %d of %d times", source, missed, due))
		}
	}

	printed := r.injectionOf(statusPrinted).Output
	if !regexp.MustCompile("IMPAIRED +" + fault.Impairs + ".*" + fault.Node).MatchString(printed) {
		violations = append(violations, "orchctl status printed:\n"+printed)
	}
	return violations
}

func checkOnlyThatNodeIsMarked(r *Record) (violations []string) {
	events := r.impairedEvents()
	if len(events) == 0 {
		return []string{"no node was marked in the state"}
	}

	for _, e := range events {
		if e.Node != r.Injections[0].Node {
			violations = append(violations, e.Node+" was marked: "+e.Reason)
		}
	}
	return violations
}

var scalingAdviceRE = regexp.MustCompile(`max:|overloaded|max_in_flight`)

// checkNoScalingAdvice also covers the time after the fault, when the alerts about its requests are still open.
func checkNoScalingAdvice(r *Record) (violations []string) {
	advised := map[string]bool{}
	check := func(at int64, source, text string) {
		if !advised[source] && scalingAdviceRE.MatchString(text) {
			advised[source] = true
			violations = append(violations, fmt.Sprintf("at %.0f s, %s: %s", float64(at-r.Began)/1e6, source, text))
		}
	}

	for _, source := range slices.Sorted(maps.Keys(r.statuses)) {
		for _, status := range r.statuses[source] {
			for _, text := range status.Texts {
				check(status.At, source, text)
			}
			for _, i := range status.Impaired {
				check(status.At, source, i.Reason+"; "+i.Meaning)
			}
		}
	}

	for _, n := range r.Notifications {
		check(n.At, notificationSource, n.Key+": "+n.Text)
	}
	return violations
}

// checkNothingMoves compares the rows from before the fault with those at the end, or before an update. It leaves out
// the shop, whose containers fail without Redis.
func checkNothingMoves(r *Record) (violations []string) {
	until := cmp.Or(r.injectionOf(updateAwaited).From, r.Ended)
	samples := slices.DeleteFunc(r.freshSamples(), func(s nodeSample) bool { return s.At >= until })
	if len(samples) == 0 {
		return []string{"no node was sampled"}
	}

	last := samples[len(samples)-1].Rows
	for _, row := range samples[0].Rows {
		isSame := func(o observed.Row) bool {
			o.Status, o.Phase = row.Status, row.Phase
			return o == row
		}
		if row.Service != shopName && !slices.ContainsFunc(last, isSame) {
			violations = append(violations, fmt.Sprintf("%s/%d on %s was replaced", row.Service, row.Number, row.Node))
		}
	}
	return violations
}

func checkImpairmentEnds(r *Record) (violations []string) {
	for _, source := range slices.Sorted(maps.Keys(r.statuses)) {
		all := r.statuses[source]
		if len(all) > 0 && slices.ContainsFunc(all[len(all)-1].Impaired, namesNode) {
			violations = append(violations, fmt.Sprintf("%s still reports %+v", source, all[len(all)-1].Impaired))
		}
	}

	lastType := map[string]string{}
	for _, n := range r.Notifications {
		lastType[n.Key] = n.Type
	}
	for _, report := range r.nodeReports() {
		key := impairmentKey(report.what, report.node)
		if report.source == notificationSource && lastType[key] != "resolved" {
			violations = append(violations, key+" was not resolved")
		}
	}
	return violations
}

func checkUpdateSkipsStop(r *Record) (violations []string) {
	fault, update := r.Injections[0], r.injectionOf(updateAwaited)
	if !strings.HasSuffix(update.Output, exitCodeLabel+"0") {
		return []string{"apply failed:\n" + update.Output}
	}

	samples := r.freshSamples()
	isSkipped := func(row observed.Row) bool { return row.StopSkipped }
	i := slices.IndexFunc(samples, func(s nodeSample) bool { return slices.ContainsFunc(s.Rows, isSkipped) })
	if i < 0 {
		return []string{"no container was marked as not stopped"}
	}

	row := samples[i].Rows[slices.IndexFunc(samples[i].Rows, isSkipped)]
	name := fmt.Sprintf("%s/%d", row.Service, row.Number)
	if row.Node != fault.Node {
		violations = append(violations, fmt.Sprintf("the stop of %s on %s was skipped", name, row.Node))
	}
	if waited := time.Duration(samples[i].At-fault.From) * time.Microsecond; waited < 2*time.Minute {
		violations = append(violations, fmt.Sprintf("the stop of %s was skipped after only %s", name, waited))
	}

	namesContainer := func(line string) bool {
		return strings.Contains(line, name) && strings.Contains(line, fault.Node) && strings.Contains(line, "still run")
	}
	if !slices.ContainsFunc(strings.Split(update.Output, "\n"), namesContainer) {
		violations = append(violations, "apply did not say that "+name+" still runs:\n"+update.Output)
	}
	if slices.ContainsFunc(samples[len(samples)-1].Rows, isSkipped) {
		violations = append(violations, name+" was still listed at the end")
	}
	return violations
}

// injectionOf returns the first injection of a fault, or a zero value.
func (r *Record) injectionOf(f Fault) Injection {
	for _, injection := range r.Injections {
		if injection.Fault == f.Name {
			return injection
		}
	}
	return Injection{}
}
