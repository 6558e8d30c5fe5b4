package notify

import (
	"strings"
	"testing"

	"orch/agent/internal/fixture"
	"orch/fsm"
)

// lastNotices returns the notices for the events of the latest command.
func lastNotices(v fsm.State) []fsm.Notice {
	v.Notifications.EventIndex = v.Applied - 1
	c, _ := planEvents(&v, func(_ *fsm.State, e fsm.Event) string { return e.Reason })
	return c.Notices
}

func TestFailedUpdateSaysThatTheDataStayed(t *testing.T) {
	s := fixture.NewShop(t)
	s.FailMigration(s.Checkpoint())

	// The longest names must not push the command out.
	v, long := *s.View(), strings.Repeat("x", 63)
	v.Histories = []fsm.ProjectHistory{v.History("shop")}
	v.Histories[0].Project = long
	v.Events = []fsm.Event{v.Events[len(v.Events)-1]}
	v.Events[0].Project, v.Events[0].Service, v.Events[0].Reason = long, long, strings.Repeat("<_>", 200)
	m := message{cluster: "c1", notices: lastNotices(v)}
	if len(m.notices) != 1 {
		t.Fatalf("notices = %+v, want one", m.notices)
	}
	want := "the data were not rolled back; 'orchctl rollback -p " + long +
		" --with-data --to 1' returns to the checkpoint from "
	for _, format := range []fsm.NotifyFormat{fsm.NotifyJSON, fsm.NotifySlack, fsm.NotifyDiscord, fsm.NotifyNtfy} {
		if body, err := m.body(format); err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s: %s, %v; want %q", format, body, err, want)
		}
	}

	s.Do(fsm.Note{What: fsm.EventOOMKilled, Service: "web"})
	if got := lastNotices(*s.View()); len(got) != 1 || strings.Contains(got[0].Advice, "rollback") {
		t.Errorf("notices of another event = %+v, want one without the command", got)
	}
}

func TestDataRollbackThatIsGivenUpIsAFailureUnlessCanceled(t *testing.T) {
	for _, canceled := range []bool{false, true} {
		s := fixture.NewShop(t)
		s.FailMigration(s.Checkpoint())
		s.Do(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2, By: "ada"})
		if canceled {
			s.Do(fsm.BeginDataRollback{Project: "shop", To: 2, Base: 3, By: "ada"})
		} else {
			s.Do(fsm.AdvanceDataRollback{Project: "shop", Index: s.View().Applied, Failure: "no space"})
		}
		const want = "a rollback with data failed, and project shop keeps its data: no space"
		got := lastNotices(*s.View())
		reported := len(got) == 1 && got[0].Type == typeFailure && got[0].Summary == want
		if canceled && len(got) != 0 || !canceled && !reported {
			t.Errorf("canceled: %t: notices = %+v, want %q unless it was canceled", canceled, got, want)
		}
	}
}
