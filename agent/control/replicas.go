package control

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
)

// replicaSet is the rows of one service that are to be running, now or again soon.
type replicaSet struct {
	service       fsm.Service
	wanted        int
	highestNumber int // number, of all rows
	// kept are the rows with the lowest ports, as many as are wanted; extra the others,
	// by port, the highest first. A stand-in is kept only where there are no others.
	kept, extra []fsm.Container
	// outdated are those kept that have to begin anew: of an older build, or on a node that
	// shall have none or has been dead for long, or that moves. They are in the order in which they shall.
	outdated []fsm.Container
	// blocked are those kept that have to move to another node, but no node can take them. Nothing
	// stands in for them, since that would never end.
	blocked []fsm.Container
	// degraded counts those kept that serve on a dead node, and will be replaced if it stays dead.
	degraded int
	// standIns are the extra rows that are as they should be.
	standIns []fsm.Container
	// renewing counts those kept that drain to begin anew; fresh those that have done so,
	// or have been placed, and have not been healthy yet; busy the fresh ones that are as
	// they should be and still may be healthy in time.
	renewing, unproven, starting int
	// unresponsive counts those kept that say nothing; others stand in for them too.
	unresponsive int
	// notServing counts those kept that do not serve, whyever that is: what serves beyond what is
	// wanted serves for them. lost are the ones that nobody waits for.
	notServing, givenUp int
	// proven: some row of the newest build has stayed healthy.
	proven bool
	// pull of its newest image; what runs stays until that is everywhere.
	pull pullProgress
	// awaitsImage: a new service does not begin yet, since its image is on its way. Where nobody can
	// get that, its containers say why.
	awaitsImage bool
	// awaitsTask: its command has to come to a good end before the newest build may begin.
	awaitsTask bool
	// stopFirst: nothing stands in for its rows. Each stops before its replacement starts.
	stopFirst bool
	// singleWriter: a second container must not even exist while the first one drains.
	singleWriter bool
	// usedNumbers are the numbers of all its rows; paused says that some wait for a volume's move.
	usedNumbers map[int]bool
	paused      bool
}

// splitRows returns a staff that only knows which rows are kept and which are extra.
func splitRows(v *fsm.State, sv fsm.Service) replicaSet {
	s := replicaSet{service: sv, wanted: sv.Decision.Desired, stopFirst: v.StopsFirst(sv.Spec), usedNumbers: map[int]bool{}}
	_, awaitsData := v.Awaits(sv.Spec)
	if _, s.singleWriter = v.SingleWriter(sv.Spec); s.singleWriter || awaitsData && sv.Spec.Scale.Max == 1 {
		s.singleWriter, s.wanted = true, min(s.wanted, 1)
	}
	if sv.Removing || sv.Stopped {
		s.wanted = 0
	}
	var rows []fsm.Container
	for _, row := range v.Rows(sv.Name) {
		s.highestNumber, s.usedNumbers[row.Number], s.paused = max(s.highestNumber, row.Number), true, s.paused || row.Paused
		if row.Desired == fsm.Running || row.NextNode != "" {
			rows = append(rows, row)
		}
	}
	n := s.sortRows(v, rows)
	s.kept, s.extra, s.notServing = rows[:n], rows[n:], s.wanted-n
	slices.Reverse(s.extra)
	return s
}

// replicaSetOf sorts the rows of a service; mover is the row that shall go to another node
// though nothing is wrong with it.
func replicaSetOf(v *fsm.State, sv fsm.Service, rebalance rebalanceMove, now int64) replicaSet {
	s := splitRows(v, sv)
	rows := slices.Concat(s.kept, s.extra)
	s.pull = pullProgressOf(v, sv, now)
	if s.awaitsTask = v.AwaitsTask(sv); s.awaitsTask && !s.pull.failed {
		s.pull.waitReason = cmp.Or(s.pull.waitReason, taskWaitReason(v, sv))
	}
	s.awaitsImage = len(rows) == 0 && s.pull.waitReason != "" && !s.pull.failed
	s.blocked = s.blockedRows(v, now)
	newest := sv.Newest().Build
	_, awaitsData := v.Awaits(sv.Spec)
	needsReplacement := func(row fsm.Container) bool {
		n, _ := v.Node(row.Node)
		if isDown(n.Status) && (awaitsData || awaitsNode(v, sv, row) != "") { // nothing starts without its data
			return false
		}
		return row.Build != newest && s.pull.waitReason == "" || hasStaleVolume(v, row) || rebalance.matches(row) || mustMove(v, sv, row, now) && !s.isBlocked(row)
	}
	for _, row := range rows {
		s.proven = s.proven || row.Build == newest && row.Desired == fsm.Running && isSteady(sv, row, now)
	}
	for _, row := range s.kept {
		if !row.Status || row.Silent != 0 || row.Desired != fsm.Running {
			s.notServing++
		}
		if row.NextNode != "" {
			s.renewing++
			continue
		}
		if v.Degraded(row) && canReplaceUnstopped(v, sv, row) {
			s.degraded++
		}
		if needsReplacement(row) {
			s.outdated = append(s.outdated, row)
		} else if row.Silent != 0 {
			s.unresponsive++
		}
		if !row.Status && !needsReplacement(row) && !s.mayRecover(row, now) {
			s.givenUp++
		}
		if row.Proven || row.Status {
			continue
		}
		s.unproven++
		if !needsReplacement(row) && s.mayRecover(row, now) {
			s.starting++
		}
	}
	for _, row := range s.extra {
		if row.NextNode == "" && !needsReplacement(row) && !s.stopFirst {
			s.standIns = append(s.standIns, row)
		}
	}
	slices.SortStableFunc(s.outdated, func(a, b fsm.Container) int { return cmp.Or(compareBool(a.Status, b.Status), byPort(a, b)) })
	return s
}

// sortRows puts the rows to keep first, and returns how many those are. Replica volumes belong to
// the numbers from 1, so that scaling down and up again finds them.
func (s replicaSet) sortRows(v *fsm.State, rows []fsm.Container) int {
	if !s.service.Spec.HasScope(fsm.ScopeReplica) {
		slices.SortFunc(rows, standInsLast)
		if len(s.service.Spec.Volumes) > 0 {
			slices.SortStableFunc(rows, func(a, b fsm.Container) int { return compareBool(hasStaleVolume(v, a), hasStaleVolume(v, b)) })
		}
		return min(s.wanted, len(rows))
	}
	if i := slices.IndexFunc(rows, func(row fsm.Container) bool { return row.Number > s.wanted }); i >= 0 {
		return i
	}
	return len(rows)
}

// freeNumbers are the numbers of the rows that are missing, stand-ins last.
func (s replicaSet) freeNumbers() (numbers []int) {
	switch {
	case s.singleWriter && len(s.usedNumbers) > 0:
	case s.service.Spec.HasScope(fsm.ScopeReplica):
		for number := 1; number <= s.wanted; number++ {
			if !s.usedNumbers[number] {
				numbers = append(numbers, number)
			}
		}
	default:
		for i := range s.wanted + s.wantedStandIns() - len(s.kept) - len(s.standIns) {
			numbers = append(numbers, s.highestNumber+1+i)
		}
	}
	return numbers
}

// drainTime is how long (ms) requests on a row are waited for. Where no other container serves
// meanwhile, that wait is downtime, and is cut short.
func (s replicaSet) drainTime() int64 {
	if s.service.Stopped || s.stopFirst && s.wanted <= 1 {
		return s.service.Spec.PauseDrain().Milliseconds()
	}
	return time.Duration(s.service.Spec.Drain).Milliseconds()
}

// mayRecover says whether a row that does not serve may soon: one that has not yet, within its
// time; one that has, unless it dies again and again.
func (s replicaSet) mayRecover(row fsm.Container, now int64) bool {
	if row.Proven {
		return row.Failures < crashLoopRestarts
	}
	return now-row.Began < time.Duration(s.service.Spec.Rollout.HealthyWithin).Milliseconds()
}

// standInsLast: by port, then stand-ins by age. Once the range of ports has been gone
// through, a stand-in may have a low one.
func standInsLast(a, b fsm.Container) int {
	if a.StandIn && b.StandIn {
		return cmp.Compare(a.Created, b.Created)
	}
	return cmp.Or(compareBool(a.StandIn, b.StandIn), byPort(a, b))
}

func byPort(a, b fsm.Container) int { return cmp.Compare(a.Port, b.Port) }

// compareBool: false comes first.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// wantedStandIns is how many stand-ins there shall be: one for each row that begins anew or is
// silent, and no more than may at once. While rows begin anew, those that are lost get some too,
// or one container that keeps dying would hold up all others.
func (s replicaSet) wantedStandIns() int {
	if s.stopFirst {
		return 0
	}
	limit, replacing := max(1, s.service.Spec.Rollout.Parallel), len(s.outdated)+s.renewing
	n := min(limit, replacing+s.unresponsive)
	if replacing > 0 {
		n += min(limit, s.givenUp)
	}
	return n
}

// isSteady says whether a row has been healthy for long enough to speak for its build, if
// that has not been shown already.
func isSteady(sv fsm.Service, row fsm.Container, now int64) bool {
	return row.Status && (buildWasGood(sv, row.Build) || now-row.Since >= sv.Spec.SteadyFor().Milliseconds())
}

// countHealthy counts the rows that serve: one that drains gets no requests.
func countHealthy(rows []fsm.Container) int {
	n := 0
	for _, row := range rows {
		if row.Status && row.Desired == fsm.Running {
			n++
		}
	}
	return n
}
