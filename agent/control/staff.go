package control

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
)

// staff is the rows of one service that are to be running, now or again soon.
type staff struct {
	service fsm.Service
	wanted  int
	highest int // number, of all rows
	// kept are the rows with the lowest ports, as many as are wanted; extra the others,
	// by port, the highest first. A stand-in is kept only where there are no others.
	kept, extra []fsm.Container
	// wrong are those kept that have to begin anew: of an older build, or on a node that
	// shall have none or has been dead for long, or that moves. They are in the order in which they shall.
	wrong []fsm.Container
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
	renewing, fresh, busy int
	// mute counts those kept that say nothing; others stand in for them too.
	mute int
	// idle counts those kept that do not serve, whyever that is: what serves beyond what is
	// wanted serves for them. lost are the ones that nobody waits for.
	idle, lost int
	// proven: some row of the newest build has stayed healthy.
	proven bool
	// supply of its newest image; what runs stays until that is everywhere.
	supply supply
	// waits: a new service does not begin yet, since its image is on its way. Where nobody can
	// get that, its containers say why.
	waits bool
	// unprepared: its command has to come to a good end before the newest build may begin.
	unprepared bool
	// alone: nothing stands in for its rows. Each stops before its replacement starts.
	alone bool
	// single: a second container must not even exist while the first one drains.
	single bool
	// taken are the numbers of all its rows; paused says that some wait for a volume's move.
	taken  map[int]bool
	paused bool
}

// splitRows returns a staff that only knows which rows are kept and which are extra.
func splitRows(v *fsm.State, sv fsm.Service) staff {
	s := staff{service: sv, wanted: sv.Decision.Desired, alone: v.StopsFirst(sv.Spec), taken: map[int]bool{}}
	_, awaitsData := v.Awaits(sv.Spec)
	if _, s.single = v.SingleWriter(sv.Spec); s.single || awaitsData && sv.Spec.Scale.Max == 1 {
		s.single, s.wanted = true, min(s.wanted, 1)
	}
	if sv.Removing || sv.Stopped {
		s.wanted = 0
	}
	var rows []fsm.Container
	for _, row := range v.Rows(sv.Name) {
		s.highest, s.taken[row.Number], s.paused = max(s.highest, row.Number), true, s.paused || row.Paused
		if row.Desired == fsm.Running || row.NextNode != "" {
			rows = append(rows, row)
		}
	}
	n := s.sortRows(v, rows)
	s.kept, s.extra, s.idle = rows[:n], rows[n:], s.wanted-n
	slices.Reverse(s.extra)
	return s
}

// staffOf sorts the rows of a service; mover is the row that shall go to another node
// though nothing is wrong with it.
func staffOf(v *fsm.State, sv fsm.Service, mover move, now int64) staff {
	s := splitRows(v, sv)
	rows := slices.Concat(s.kept, s.extra)
	s.supply = supplyOf(v, sv, now)
	if s.unprepared = v.AwaitsTask(sv); s.unprepared && !s.supply.failed {
		s.supply.why = cmp.Or(s.supply.why, untasked(v, sv))
	}
	s.waits = len(rows) == 0 && s.supply.why != "" && !s.supply.failed
	s.blocked = s.blockedRows(v, now)
	newest := sv.Newest().Build
	_, awaitsData := v.Awaits(sv.Spec)
	amiss := func(row fsm.Container) bool {
		n, _ := v.Node(row.Node)
		if gone(n.Status) && (awaitsData || awaitsNode(v, sv, row) != "") { // nothing starts without its data
			return false
		}
		return row.Build != newest && s.supply.why == "" || displaced(v, row) || mover.is(row) || mustMove(v, sv, row, now) && !s.isBlocked(row)
	}
	for _, row := range rows {
		s.proven = s.proven || row.Build == newest && row.Desired == fsm.Running && steady(sv, row, now)
	}
	for _, row := range s.kept {
		if !row.Status || row.Silent != 0 || row.Desired != fsm.Running {
			s.idle++
		}
		if row.NextNode != "" {
			s.renewing++
			continue
		}
		if v.Degraded(row) && replaceable(v, sv, row) {
			s.degraded++
		}
		if amiss(row) {
			s.wrong = append(s.wrong, row)
		} else if row.Silent != 0 {
			s.mute++
		}
		if !row.Status && !amiss(row) && !s.mayCome(row, now) {
			s.lost++
		}
		if row.Proven || row.Status {
			continue
		}
		s.fresh++
		if !amiss(row) && s.mayCome(row, now) {
			s.busy++
		}
	}
	for _, row := range s.extra {
		if row.NextNode == "" && !amiss(row) && !s.alone {
			s.standIns = append(s.standIns, row)
		}
	}
	slices.SortStableFunc(s.wrong, func(a, b fsm.Container) int { return cmp.Or(compareBool(a.Status, b.Status), byPort(a, b)) })
	return s
}

// sortRows puts the rows to keep first, and returns how many those are. Replica volumes belong to
// the numbers from 1, so that scaling down and up again finds them.
func (s staff) sortRows(v *fsm.State, rows []fsm.Container) int {
	if !s.service.Spec.HasScope(fsm.ScopeReplica) {
		slices.SortFunc(rows, standInsLast)
		if len(s.service.Spec.Volumes) > 0 {
			slices.SortStableFunc(rows, func(a, b fsm.Container) int { return compareBool(displaced(v, a), displaced(v, b)) })
		}
		return min(s.wanted, len(rows))
	}
	if i := slices.IndexFunc(rows, func(row fsm.Container) bool { return row.Number > s.wanted }); i >= 0 {
		return i
	}
	return len(rows)
}

// freeNumbers are the numbers of the rows that are missing, stand-ins last.
func (s staff) freeNumbers() (numbers []int) {
	switch {
	case s.single && len(s.taken) > 0:
	case s.service.Spec.HasScope(fsm.ScopeReplica):
		for number := 1; number <= s.wanted; number++ {
			if !s.taken[number] {
				numbers = append(numbers, number)
			}
		}
	default:
		for i := range s.wanted + s.standing() - len(s.kept) - len(s.standIns) {
			numbers = append(numbers, s.highest+1+i)
		}
	}
	return numbers
}

// drainTime is how long (ms) requests on a row are waited for. Where no other container serves
// meanwhile, that wait is downtime, and is cut short.
func (s staff) drainTime() int64 {
	if s.service.Stopped || s.alone && s.wanted <= 1 {
		return s.service.Spec.PauseDrain().Milliseconds()
	}
	return time.Duration(s.service.Spec.Drain).Milliseconds()
}

// mayCome says whether a row that does not serve may soon: one that has not yet, within its
// time; one that has, unless it dies again and again.
func (s staff) mayCome(row fsm.Container, now int64) bool {
	if row.Proven {
		return row.Failures < keepsDying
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

// standing is how many stand-ins there shall be: one for each row that begins anew or is
// silent, and no more than may at once. While rows begin anew, those that are lost get some too,
// or one container that keeps dying would hold up all others.
func (s staff) standing() int {
	if s.alone {
		return 0
	}
	limit, anew := max(1, s.service.Spec.Rollout.Parallel), len(s.wrong)+s.renewing
	n := min(limit, anew+s.mute)
	if anew > 0 {
		n += min(limit, s.lost)
	}
	return n
}

// steady says whether a row has been healthy for long enough to speak for its build, if
// that has not been shown already.
func steady(sv fsm.Service, row fsm.Container, now int64) bool {
	return row.Status && (tried(sv, row.Build) || now-row.Since >= sv.Spec.SteadyFor().Milliseconds())
}

// healthy counts the rows that serve: one that drains gets no requests.
func healthy(rows []fsm.Container) int {
	n := 0
	for _, row := range rows {
		if row.Status && row.Desired == fsm.Running {
			n++
		}
	}
	return n
}
