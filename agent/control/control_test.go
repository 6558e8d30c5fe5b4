package control

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// randomState is a random cluster state that is built only from commands.
type randomState struct {
	t     *rapid.T
	s     *fsm.State
	now   int64
	index uint64
}

// apply applies one command and returns its refusal, if any.
func (rs *randomState) apply(c fsm.Command) error {
	rs.index++
	next, _, err := fsm.Apply(rs.s, rs.index, 1, rs.now, c)
	rs.s = next
	if broken := fsm.Check(next); broken != nil {
		rs.t.Fatalf("%T %+v: %v", c, c, broken)
	}
	return err
}

func newRandomState(t *rapid.T) *randomState {
	w := &randomState{t: t, s: &fsm.State{}, now: 1e12}
	_ = w.apply(fsm.InitCluster{ClusterID: "c1", Level: rapid.SampledFrom([]int{0, 2, fsm.NewestLevel}).Draw(t, "level")})
	for _, id := range []string{"a", "b", "c"} {
		_ = w.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
	}
	for i := range rapid.IntRange(1, 2).Draw(t, "services") {
		s := appspec.Spec{Name: fmt.Sprint("s", i), Image: "x", PortBase: 8000 + 990*i}.WithDefaults()
		s.Health.Failures = rapid.IntRange(1, 2).Draw(t, "failures")
		if w.s.AtLevel() >= 8 {
			s.Nodes = rapid.SampledFrom([]map[string]string{nil, nil, {"disk": "ssd"}}).Draw(t, "nodes")
			s.Scale.PerNode = rapid.SampledFrom([]int{0, 0, 1, 3}).Draw(t, "per node")
			s.Before = rapid.SampledFrom([][]string{nil, nil, {"migrate"}}).Draw(t, "before")
		}
		_ = w.apply(fsm.PutService{Spec: s})
		_ = w.apply(fsm.ManualScale{Service: s.Name, Count: rapid.IntRange(0, 10).Draw(t, "manual count")})
	}
	for range rapid.IntRange(0, 80).Draw(t, "history") {
		w.now += rapid.Int64Range(0, 20_000).Draw(t, "ms")
		w.step()
	}
	return w
}

// step performs one random action of an operator, a node or the leader.
func (rs *randomState) step() {
	t := rs.t
	service := fmt.Sprint("s", rapid.IntRange(0, 1).Draw(t, "service"))
	switch rapid.IntRange(0, 9).Draw(t, "what") {
	case 0:
		n, _ := rs.s.Node(rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "node"))
		states := []fsm.NodeStatus{fsm.NodeAlive, fsm.NodeAlive, fsm.NodeSuspect, fsm.NodeDead, fsm.NodeDraining}
		_ = rs.apply(fsm.SetNodeStatus{ID: n.ID, Seen: rs.index, Status: rapid.SampledFrom(states).Draw(t, "status")})
	case 1:
		_ = rs.apply(fsm.ManualScale{Service: service, Count: rapid.IntRange(0, 10).Draw(t, "count")})
	case 2:
		_ = rs.apply(fsm.TakeTurns{Service: service, Node: "a", Epoch: 1, Seq: rs.index, Count: 1,
			Served: rapid.Uint64Range(0, 100).Draw(t, "served")})
	case 3:
		if rapid.IntRange(0, 19).Draw(t, "rarely") == 0 {
			_ = rs.apply(fsm.RemoveService{Name: service})
		}
	case 4, 5:
		rs.randomObserve()
	case 6:
		rs.randomRelease(service)
	default:
		plan := append(append(planScale(rs.s, rs.now), planRollout(rs.s, rs.now)...), planRows(rs.s, rs.now)...)
		plan = append(plan, planTasks(rs.s, rs.now)...)
		for _, a := range append(plan, planHealth(rs.s, rs.randomProbeStates(), rs.now, 0)...) {
			_ = rs.apply(a.Command) // the plans share one view, so some commands are stale
		}
	}
}

// randomRelease deploys another version, rolls back, or drains a node.
func (rs *randomState) randomRelease(service string) {
	sv, ok := rs.s.Service(service)
	if !ok {
		return
	}
	if rs.s.AtLevel() >= 8 && rapid.IntRange(0, 3).Draw(rs.t, "label") == 0 {
		labels := rapid.SampledFrom([]map[string]string{{"disk": "ssd"}, {"disk": "hdd"}, {"zone": "x"},
			{"zone": "y", "disk": "ssd"}}).Draw(rs.t, "labels")
		_ = rs.apply(fsm.LabelNode{ID: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rs.t, "labelled"), Set: labels})
	}
	switch rapid.IntRange(0, 3).Draw(rs.t, "release") {
	case 0:
		spec := sv.Spec
		spec.Image = rapid.SampledFrom([]string{"x", "y", "z"}).Draw(rs.t, "image")
		spec.Rollout.Parallel = rapid.IntRange(1, 3).Draw(rs.t, "parallel")
		_ = rs.apply(fsm.PutService{Spec: spec})
	case 1:
		_ = rs.apply(fsm.PutService{Spec: sv.Spec, Restart: fmt.Sprint(rs.index)})
	case 2:
		_ = rs.apply(fsm.RollBack{Service: service, Left: sv.Newest().Number, To: sv.Newest().Number - 1})
	case 3:
		_ = rs.apply(fsm.DrainNode{ID: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rs.t, "drained"),
			Deadline: rapid.SampledFrom([]int64{0, rs.now, rs.now + 60_000}).Draw(rs.t, "deadline")})
	}
}

func (rs *randomState) randomObserve() {
	for _, sv := range rs.s.Services {
		if sv.Task.Phase == fsm.Running {
			end := fsm.EndTask{Service: sv.Name, Build: sv.Task.Build, Attempt: sv.Task.Attempt,
				Node: sv.Task.Node, Good: rapid.IntRange(0, 3).Draw(rs.t, "task") > 0}
			_ = rs.apply(end)
		}
	}
	for _, r := range rs.s.Containers {
		phase := rapid.SampledFrom([]fsm.Phase{"", fsm.Starting, fsm.Running, fsm.Running, fsm.Stopped}).Draw(rs.t, "phase")
		if phase == "" {
			continue
		}
		taken := phase == fsm.Stopped && rapid.IntRange(0, 3).Draw(rs.t, "taken") == 0
		_ = rs.apply(fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation,
			Phase: phase, PortTaken: taken, Reason: "seen"})
	}
}

func (rs *randomState) randomProbeStates() map[rowKey]health.History {
	observations := map[rowKey]health.History{}
	for _, r := range rs.s.Containers {
		if r.Observed != fsm.Running {
			continue
		}
		b := rapid.IntRange(0, 1<<11-1).Draw(rs.t, "observation")
		o := health.History{Verdict: health.Refused, WasHealthy: r.Status || b&16 != 0}
		switch {
		case b&7 == 0:
			o.Verdict = health.Unknown
		case b&8 != 0:
			o.Verdict = health.Pass
		case b&1024 != 0:
			o.Verdict = health.Timeout
		}
		o.Doubt = health.Doubt{NeedsOpinion: b&32 != 0, MassFailure: b&32 != 0 && b&64 != 0, Held: b&896 == 0}
		if o.Doubt.NeedsOpinion {
			o.Doubt.Owner = health.Opinion(rapid.IntRange(0, 3).Draw(rs.t, "owner"))
		}
		if o.Fails() {
			o.Failures, o.Reason = rapid.IntRange(1, 3).Draw(rs.t, "in a row"), "500"
		}
		observations[rowKeyOf(r)] = o
	}
	return observations
}

func (rs *randomState) randomReports() map[string]Report {
	out := map[string]Report{}
	for _, n := range rs.s.Nodes {
		if rapid.Bool().Draw(rs.t, "responds") {
			out[n.ID] = Report{Serving: rs.index - rapid.Uint64Range(0, min(3, rs.index)).Draw(rs.t, "lag")}
		}
	}
	return out
}

func (rs *randomState) randomNodeObservations() map[string]nodeObservation {
	out := map[string]nodeObservation{}
	for _, n := range rs.s.Nodes {
		out[n.ID] = nodeObservation{
			Gossip:      rapid.SampledFrom([]string{"alive", "suspect", "dead", "left", "absent"}).Draw(rs.t, "gossip"),
			For:         time.Duration(rapid.IntRange(0, 5).Draw(rs.t, "for")) * time.Second,
			APIResponds: rapid.Bool().Draw(rs.t, "responds"),
		}
	}
	return out
}

// A plan is bounded, gives a reason for each action, is never refused by the view that it was made
// from, and leaves nothing to do once applied. Two cases take two passes. A healthy row that fails
// and has to back off first leaves the rotation. A rollout that is rolled back before any row has
// been replaced is then marked good. A row that restarts on another port adds a pass, because the
// ports decide which rows are kept.
func TestPlansAreBoundedAndReachFixedPoint(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { checkFixedPoint(t, newRandomState(t)) })
}

func checkFixedPoint(t *rapid.T, w *randomState) {
	observations, reports, nodes := w.randomProbeStates(), w.randomReports(), w.randomNodeObservations()
	for _, p := range []struct {
		name   string
		passes int
		make   func() []Action
	}{
		{"health", 2, func() []Action { return planHealth(w.s, observations, w.now, 0) }},
		{"scale", 1, func() []Action { return planScale(w.s, w.now) }},
		{"rollout", 2, func() []Action { return planRollout(w.s, w.now) }},
		{"rows", 1, func() []Action { return planRows(w.s, w.now) }},
		{"drain", 1, func() []Action { return planDrain(w.s, reports, w.now) }},
		{"tasks", 1, func() []Action { return planTasks(w.s, w.now) }},
		{"jobs", 3, func() []Action { return planJobs(w.s, w.now, time.UnixMilli(w.now)) }},
		{"nodes", 1, func() []Action { return planNodes(w.s, "a", nodes) }},
	} {
		newPorts := map[string]bool{} // by row
		for pass := 0; ; pass++ {
			plan := p.make()
			if len(plan) > maxActions {
				t.Fatalf("%s: %d actions", p.name, len(plan))
			}
			if len(plan) == 0 {
				break
			}
			if pass == p.passes+len(newPorts) {
				t.Fatalf("%s: after %d passes there is still %T %+v", p.name, pass, plan[0].Command, plan[0])
			}
			for _, a := range plan {
				if a.Reason == "" && p.name != "health" {
					t.Fatalf("%s: no reason for %+v", p.name, a.Command)
				}
				if c, ok := a.Command.(fsm.Relaunch); ok {
					if row, _ := w.s.Container(c.Row.Service, c.Row.Number); row.Port != c.Port {
						newPorts[fmt.Sprint(row.Service, "/", row.Number)] = true
					}
				}
				if err := w.apply(a.Command); err != nil {
					t.Fatalf("%s: %T %+v refused: %v", p.name, a.Command, a.Command, err)
				}
			}
		}
	}
}

// From any state, and without new faults, the plans bring every service to its desired number of
// running rows.
func TestPlansConvergeToDesiredState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newRandomState(t)
		for _, n := range w.s.Nodes {
			_ = w.apply(fsm.SetNodeStatus{ID: n.ID, Seen: w.index, Status: fsm.NodeAlive})
			_ = w.apply(fsm.DrainNode{ID: n.ID})
		}
		if w.s.AtLevel() >= 8 { // some node must have the required labels and capacity for all rows
			_ = w.apply(fsm.LabelNode{ID: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "fit"), Set: map[string]string{"disk": "ssd"}})
		}
		for _, sv := range w.s.Services { // a service whose before command has failed needs a new revision
			if sv.NeedsBeforeTask() && sv.Task.Phase == fsm.Stopped && !sv.Removing {
				_ = w.apply(fsm.PutService{Spec: sv.Spec, Restart: "better"})
			}
		}
		settled := func() bool {
			for _, sv := range w.s.Services {
				rows := w.s.Rows(sv.Name)
				for _, r := range rows {
					if n, _ := w.s.Node(r.Node); r.Build != sv.Newest().Build || !n.Matches(sv.Spec) {
						return false
					}
				}
				if sv.Newest().Outcome != fsm.Good || len(rows) != sv.Decision.Desired ||
					countHealthy(rows) != len(rows) || sv.Decision.Desired == 0 {
					return false
				}
			}
			return true
		}
		for i := 0; i < 400 && (i < 3 || !settled()); i++ {
			w.now += 1000
			for _, sv := range w.s.Services { // a rollback may have led to such a revision too
				if sv.Task.Phase == fsm.Running {
					_ = w.apply(fsm.EndTask{Service: sv.Name, Build: sv.Task.Build, Attempt: sv.Task.Attempt,
						Node: sv.Task.Node, Good: true})
				}
				if sv.Spec.Scale.PerNode > 0 && !sv.Removing {
					sv.Spec.Scale.PerNode = 0
					_ = w.apply(fsm.PutService{Spec: sv.Spec})
				}
			}
			observations := map[rowKey]health.History{}
			for _, r := range w.s.Containers {
				phase := fsm.Running
				if r.Desired == fsm.Stopped {
					phase = fsm.Stopped
				}
				_ = w.apply(fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation, Phase: phase})
				observations[rowKeyOf(r)] = health.History{Verdict: health.Pass, WasHealthy: true}
			}
			all := map[string]Report{"a": {Serving: w.index}, "b": {Serving: w.index}, "c": {Serving: w.index}}
			for _, plan := range []func() []Action{
				func() []Action { return planHealth(w.s, observations, w.now, 0) },
				func() []Action { return planScale(w.s, w.now) },
				func() []Action { return planRollout(w.s, w.now) },
				func() []Action { return planRows(w.s, w.now) },
				func() []Action { return planTasks(w.s, w.now) },
				func() []Action { return planDrain(w.s, all, w.now) },
			} {
				for _, a := range plan() {
					if err := w.apply(a.Command); err != nil {
						t.Fatalf("%T %+v refused: %v", a.Command, a.Command, err)
					}
				}
			}
		}
		if !settled() {
			t.Fatalf("did not converge: %+v\n%+v", w.s.Services, w.s.Containers)
		}
	})
}

// Checks the command that planHealth plans for one row, by probe state.
func TestPlanHealth(t *testing.T) {
	const now = int64(1_000_000)
	failing := health.History{Verdict: health.Refused, WasHealthy: true, Failures: 1, Reason: "500"}
	with := func(f func(*health.History)) health.History {
		o := failing
		f(&o)
		return o
	}
	row := func(f func(*fsm.Container)) fsm.Container {
		r := fsm.Container{Service: "acts", Number: 1, Generation: 4, Node: "a", Port: 8000, Status: true,
			Desired: fsm.Running, Observed: fsm.Running, Since: now - 60_000, Index: 9}
		f(&r)
		return r
	}
	same := func(*fsm.Container) {}
	for name, tc := range map[string]struct {
		row  fsm.Container
		node fsm.NodeStatus
		seen health.History
		want string
	}{
		"fails":             {row(same), fsm.NodeAlive, failing, "relaunch"},
		"held":              {row(same), fsm.NodeAlive, with(func(o *health.History) { o.Doubt.Held = true }), ""},
		"healthy":           {row(same), fsm.NodeAlive, health.History{Verdict: health.Pass, WasHealthy: true}, ""},
		"healthy again":     {row(func(r *fsm.Container) { r.Status = false }), fsm.NodeAlive, health.History{Verdict: health.Pass, WasHealthy: true}, "setstatus"},
		"not asked yet":     {row(same), fsm.NodeAlive, with(func(o *health.History) { o.Doubt.NeedsOpinion = true }), ""},
		"owner agrees":      {row(same), fsm.NodeAlive, with(func(o *health.History) { o.Doubt.NeedsOpinion, o.Doubt.Owner = true, health.OwnerAgrees }), "relaunch"},
		"owner disagrees":   {row(same), fsm.NodeAlive, with(func(o *health.History) { o.Doubt.NeedsOpinion, o.Doubt.Owner = true, health.OwnerDisagrees }), ""},
		"owner unreachable": {row(same), fsm.NodeAlive, with(func(o *health.History) { o.Doubt.NeedsOpinion, o.Doubt.Owner = true, health.OwnerUnreachable }), "setstatus"},
		"owner unreachable, most fail": {row(same), fsm.NodeAlive, with(func(o *health.History) {
			o.Doubt.NeedsOpinion, o.Doubt.MassFailure, o.Doubt.Owner = true, true, health.OwnerUnreachable
		}), ""},
		"owner dead":                    {row(same), fsm.NodeDead, with(func(o *health.History) { o.Doubt.NeedsOpinion, o.Doubt.Owner = true, health.OwnerUnreachable }), "relaunch"},
		"owner dead, healthy":           {row(same), fsm.NodeDead, health.History{Verdict: health.Pass, WasHealthy: true}, ""},
		"owner dead, not probed":        {row(same), fsm.NodeDead, health.History{}, ""},
		"owner removed, healthy":        {row(same), fsm.NodeLeft, health.History{Verdict: health.Pass, WasHealthy: true}, "relaunch"},
		"owner leaves":                  {row(same), fsm.NodeDraining, failing, "setstatus"},
		"keeps crashing":                {row(func(r *fsm.Container) { r.Status, r.Failures = false, 2 }), fsm.NodeAlive, failing, "backoff"},
		"keeps crashing, in rotation":   {row(func(r *fsm.Container) { r.Failures, r.Since = 2, now-5000 }), fsm.NodeAlive, failing, "setstatus"},
		"kept crashing, long ago":       {row(func(r *fsm.Container) { r.Failures = 2 }), fsm.NodeAlive, failing, "relaunch"},
		"waits":                         {row(func(r *fsm.Container) { r.Status, r.Failures, r.RetryAt = false, 2, now+1 }), fsm.NodeAlive, failing, ""},
		"has waited":                    {row(func(r *fsm.Container) { r.Status, r.Failures, r.RetryAt = false, 2, now }), fsm.NodeAlive, failing, "relaunch"},
		"has waited for another reason": {row(func(r *fsm.Container) { r.Status, r.Failures, r.RetryAt = false, 2, now-70_000 }), fsm.NodeAlive, failing, "backoff"},
		"starts":                        {row(func(r *fsm.Container) { r.Status, r.Since = false, now-14_000 }), fsm.NodeAlive, with(func(o *health.History) { o.WasHealthy = false }), ""},
		"does not start":                {row(func(r *fsm.Container) { r.Status, r.Since = false, now-15_000 }), fsm.NodeAlive, with(func(o *health.History) { o.WasHealthy = false }), "relaunch"},
		"not launched yet":              {row(func(r *fsm.Container) { r.Status, r.Observed, r.Since = false, fsm.Pending, now-74_000 }), fsm.NodeAlive, health.History{}, ""},
		"not launched for too long":     {row(func(r *fsm.Container) { r.Status, r.Observed, r.Since = false, fsm.Pending, now-75_000 }), fsm.NodeAlive, health.History{}, "relaunch"},
		"engine is down": {row(func(r *fsm.Container) {
			r.Status, r.Observed, r.Since, r.Reason = false, fsm.Pending, now-5_000, fsm.ReasonNoEngine+"refused"
		}), fsm.NodeAlive, health.History{}, "relaunch"},
		"drains": {row(func(r *fsm.Container) { r.Desired = fsm.Draining }), fsm.NodeAlive, failing, ""},
	} {
		v := &fsm.State{
			Services:   []fsm.Service{{Name: "acts", Spec: testSpec(1)}},
			Nodes:      []fsm.Node{{ID: "a", Status: tc.node}, {ID: "b", Status: fsm.NodeAlive}},
			Containers: []fsm.Container{tc.row},
		}
		got := ""
		for _, a := range planHealth(v, map[rowKey]health.History{{"acts", 1, 4}: tc.seen}, now, 0) {
			got += commandName(a.Command)
		}
		if got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func passIf(passes bool) health.Verdict {
	if passes {
		return health.Pass
	}
	return health.Refused
}

func TestStartFailureReasonNamesSpecKey(t *testing.T) {
	s := appspec.Spec{Name: "web", Image: "nginx"}.WithDefaults()
	row := fsm.Container{Reason: fsm.ReasonExposedPort + "80"}
	for want, o := range map[string]health.History{
		"GET /api/v1/_health returned 404; is health.path correct?":                                      {Reason: "GET /api/v1/_health returned 404", Verdict: health.Failed},
		"GET /api/v1/_health: refused; does it listen on container_port 8000? the image exposes port 80": {Reason: "refused"},
	} {
		if got := startFailureReason(row, s, o); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	s.Protocol = appspec.HTTP2
	if got := startFailureReason(fsm.Container{}, s, health.History{Reason: "refused"}); got != "gRPC health check: refused; does it listen on container_port 8000, and serve HTTP/2 there without TLS?" {
		t.Error(got)
	}
}
