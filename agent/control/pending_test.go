package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestUpcomingNamesObstacleAndFix(t *testing.T) {
	const now = int64(1_000_000)
	good := fsm.Revision{Number: 1, Build: 1, Spec: testSpec(1), Outcome: fsm.Good}
	next := fsm.Revision{Number: 2, Build: 2, Spec: testSpec(1), Outcome: fsm.Rolling}
	row := fsm.Container{Service: "acts", Number: 1, Generation: 1, Node: "a", Port: 8000, Status: true,
		Desired: fsm.Running, Observed: fsm.Running, Build: 1}
	rolling := []fsm.Service{{Name: "acts", Spec: testSpec(1), Revisions: []fsm.Revision{good, next}, Decision: fsm.Decision{Desired: 1}}}
	full := func() (rows []fsm.Container) {
		rows = append(rows, row)
		for port := 8001; port <= appspec.MaxPort; port++ {
			r := row
			r.Service, r.Number, r.Port = "other", port, port
			rows = append(rows, r)
		}
		return rows
	}
	for name, c := range map[string]struct {
		v            fsm.State
		what, reason string
	}{
		"a leave that costs the majority": {fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeDraining}, {ID: "b", Status: fsm.NodeAlive}, {ID: "c", Status: fsm.NodeDead}}}, "remove node a", "orchctl node rm"},
		"a leave with rows":               {fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeDraining}, {ID: "b", Status: fsm.NodeAlive}}, Containers: []fsm.Container{row}}, "remove node a", "1 container left"},
		"a rollout without a place":       {fsm.State{Services: rolling, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive, DrainDeadline: now + 1}}, Containers: []fsm.Container{row}}, "roll out acts revision 2", "orchctl node undrain"},
		"a rollout without a port":        {fsm.State{Services: rolling, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}, Containers: full()}, "roll out acts revision 2", "free port"},
	} {
		found := false
		for _, p := range Upcoming(&c.v, now, nil) {
			found = found || p.What == c.what && strings.Contains(p.Reason, c.reason)
		}
		if !found {
			t.Errorf("%s: %+v", name, Upcoming(&c.v, now, nil)[:min(3, len(Upcoming(&c.v, now, nil)))])
		}
	}
	for _, p := range Upcoming(&fsm.State{Services: rolling, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Containers: []fsm.Container{row}}, now, nil) {
		if strings.Contains(p.Reason, "waiting for") {
			t.Errorf("pending = %+v, want no obstacle", p)
		}
	}
}

// No voter is removed without a healthy majority, and without a leader nothing happens at all.
func TestUpcomingHasNoDueTimeWithoutQuorum(t *testing.T) {
	const now = int64(1_000_000)
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive},
		{ID: "c", Status: fsm.NodeDead, Since: now}}}
	if p := Upcoming(v, now, nil); len(p) != 1 || p[0].DueMS != reapAfter.Milliseconds() {
		t.Errorf("upcoming = %+v, want the removal of c in a day", p)
	}
	if p := Upcoming(v, now, map[string]string{"b": "is fenced"}); len(p) != 1 || p[0].DueMS != noDueTime ||
		!strings.Contains(p[0].Reason, "majority of the other nodes is healthy") {
		t.Errorf("b is fenced: %+v", p)
	}
	if p := MarkLeaderless(Upcoming(v, now, nil)); len(p) != 1 || p[0].DueMS != noDueTime ||
		!strings.HasSuffix(p[0].Reason, "; waiting for a leader") {
		t.Errorf("without a leader: %+v", p)
	}
	onC := fsm.Container{Service: "acts", Number: 1, Node: "c", Status: true, Desired: fsm.Running, Observed: fsm.Running}
	v.Containers = []fsm.Container{onC}
	if p := Upcoming(v, now+reapAfter.Milliseconds(), nil); len(p) != 2 || p[0].DueMS != noDueTime ||
		p[1].DueMS != noDueTime || !strings.Contains(p[0].Reason, "must be replaced first: 1") {
		t.Errorf("dead for a day, with a row: %+v", p)
	}
}

// checkCode returns an error unless a command of the leader has the code that a cluster below level 19
// finds in its text.
func checkCode(c fsm.Command) error {
	source, code, reason := fsm.TextOfRow, fsm.CauseCode(""), ""
	switch c := c.(type) {
	case fsm.SetStatus:
		code, reason = c.Code, c.Reason
	case fsm.Relaunch:
		code, reason = c.Code, c.Reason
	case fsm.BackOff:
		code, reason = c.Code, c.Reason
	case fsm.EndRollout:
		source, code, reason = fsm.TextOfRevision, c.Code, c.Reason
	}

	// No text stands for these codes, because every program that knows them reads the field.
	if slices.Contains([]fsm.CauseCode{fsm.CauseCheckPending, fsm.CauseCheckNeverPassed, fsm.CauseAwaitedPort}, code) {
		return nil
	}

	if want := fsm.ParseCause(source, reason).Code; reason != "" && code != want {
		return fmt.Errorf("%s has the code %q for %q, want %q", commandName(c), code, reason, want)
	}
	return nil
}

// checkPendingCodes returns an error unless each pending action has a code and a subject.
func checkPendingCodes(list []Pending) error {
	for _, p := range list {
		if p.Code == "" || p.Service+p.Volume+p.Node == "" {
			return fmt.Errorf("pending action %q has the cause %+v, want a code and a subject", p.What, p.Cause)
		}
	}
	return nil
}
