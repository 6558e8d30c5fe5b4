package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestFinishedAndWaitingServicesAreShown(t *testing.T) {
	service := func(spec appspec.Spec, finished ...fsm.FinishedContainer) fsm.Service {
		spec = spec.WithDefaults()
		r := fsm.Revision{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Rolling}
		if len(finished) > 0 && finished[0].Failed {
			r.Outcome = fsm.Failed
		}
		return fsm.Service{Name: spec.Name, Spec: spec, Revisions: []fsm.Revision{r}, Decision: fsm.Decision{Desired: 1}, Finished: finished}
	}
	v := &fsm.State{Level: appspec.ComposeLevel, Services: []fsm.Service{
		service(appspec.Spec{Name: "app", DependsOn: map[string]string{"migrate": appspec.ConditionCompleted, "seed": appspec.ConditionCompleted}}),
		service(appspec.Spec{Name: "migrate", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "a", Failed: true, Reason: "exit code 3"}),
		service(appspec.Spec{Name: "seed", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "b", Reason: "exit code 0"}),
	}}
	rows, services := api.WithUnscheduled(v, api.Rows(v), nil), api.Services(v, 0)
	for i, want := range []struct {
		phase    fsm.Phase
		desired  int
		reason   string
		progress api.RevisionProgress
	}{
		{fsm.Pending, 1, "waiting for migrate to complete, but it has failed", api.RevisionProgress{Waiting: rows[0].Reason, Blocked: true}},
		{api.PhaseFailed, 0, "failed: exit code 3", api.RevisionProgress{RunFailed: true}},
		{api.PhaseCompleted, 0, "completed", api.RevisionProgress{Completed: true}},
	} {
		if s := services[i]; rows[i].Phase != want.phase || s.Desired != want.desired || !strings.HasPrefix(s.ScaleReason, want.reason) {
			t.Errorf("row = %+v, service = %+v; want %+v", rows[i], s, want)
		}
		if got := revisionHistory(v, v.Services[i])[0].RevisionProgress; got != want.progress {
			t.Errorf("progress of %s = %+v, want %+v", services[i].Name, got, want.progress)
		}
	}
	if list := api.LifecycleImpairments(v); len(list) != 2 || list[0].What != "dependency" || !strings.Contains(list[1].Meaning, "orchctl restart migrate") {
		t.Errorf("impairments = %+v, want those of app and migrate", list)
	}
}

func TestOnlyAnExactTurnIsShownAsNext(t *testing.T) {
	n, c := startLeader(t)
	for turn, cell := range map[string]string{"leased": "-", "exact": "1"} {
		sv, _ := n.View().Service("acts")
		sv.Spec.Turn = turn
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: sv.Spec}); err != nil {
			t.Fatal(err)
		}

		rows, err := c.PS(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if rows[0].Turn != 1 || rows[0].ExactTurn != (turn == "exact") {
			t.Errorf("%s: row = %+v, want turn 1, which is exact only if that of the service is", turn, rows[0])
		}

		page := httptest.NewRecorder()
		DashboardHandler(n, n, nil).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/", nil))
		if want := "<td>True<td>" + cell + "<td>"; !strings.Contains(page.Body.String(), want) {
			t.Errorf("%s: no %q in %s", turn, want, page.Body)
		}
	}
}

func TestRowReasonsAreRewordedForDisplay(t *testing.T) {
	const stored, shown = fsm.ReasonCannotRun + "n1: no such image", "cannot run on n1: no such image"
	for _, format := range []string{
		"%s", "%s; waiting for a leader", "port 8000 generation 2: %s", "revision 2: web/1 on n1 was not healthy within 30s: %s",
		"web/1 on n1 keeps crashing: %s", "unless web/1 is healthy by then (%s)", "waiting for web/1 on n1 to become healthy (%s)",
	} {
		if got, want := api.DisplayRowReason(fmt.Sprintf(format, stored)), fmt.Sprintf(format, shown); got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	}
	for reason, want := range map[string]string{
		"on n1 " + fsm.ReasonNoEngine + "refused": "on n1 the container engine is not responding: refused",
		"the data of volume db were abandoned":    "the data of volume db was abandoned",
		"exit code 1: " + stored:                  "exit code 1: " + stored, // written by the container
	} {
		if got := api.DisplayRowReason(reason); got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	}

	n, c := startLeader(t)
	died := fsm.Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: fsm.Stopped, Reason: stored}
	if _, err := n.Propose(t.Context(), died); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/v1/ps", "/v1/events"} {
		if body, err := c.Get(t.Context(), path); err != nil || !strings.Contains(string(body), shown) {
			t.Errorf("%s = %s, %v; want %q", path, body, err, shown)
		}
	}
}
