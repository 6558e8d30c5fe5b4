package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func firstResponseSample() ReportResponses {
	return ReportResponses{Node: "n1", Service: "acts", Revision: 2, FirstResponse: FirstResponseAwaited}
}

func firstResponseSnapshot() *State {
	spec := appspec.Spec{Name: "web", Rollout: appspec.Rollout{MaxErrors: "5%"}}
	revision := Revision{Number: 2, Build: 2, Spec: spec, FirstResponse: FirstResponseAwaited, ResponseWaitFrom: 10_000}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{revision}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}

// awaitingUpdate returns a state in which revision 2 has kept a request waiting.
func awaitingUpdate(t *testing.T) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ExplicitSettingsLevel, Seen: s.Applied})

	spec := s.Services[0].Spec
	spec.Image = "acts:next"
	spec.Rollout.MaxErrors = "5%"
	s = mustApply(t, s, PutService{Spec: spec})

	return mustApply(t, s, firstResponseSample())
}

func TestFirstResponseOnlyMovesForward(t *testing.T) {
	s := awaitingUpdate(t)
	waitFrom := s.Services[0].Newest().ResponseWaitFrom

	for _, step := range []struct{ reported, want FirstResponse }{
		{FirstResponseAwaited, FirstResponseAwaited},
		{"", FirstResponseAwaited},
		{FirstResponseSeen, FirstResponseSeen},
		{FirstResponseAwaited, FirstResponseSeen},
	} {
		report := ReportResponses{Node: "n2", Service: "acts", Revision: 2, FirstResponse: step.reported}
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+1000, report)
		if err != nil {
			t.Fatal(err)
		}

		s = next
		if r := s.Services[0].Newest(); r.FirstResponse != step.want || r.ResponseWaitFrom != waitFrom {
			t.Errorf("after %q: %q from %d, want %q from %d", step.reported, r.FirstResponse, r.ResponseWaitFrom,
				step.want, waitFrom)
		}
	}

	invalid := ReportResponses{Node: "n2", Service: "acts", Revision: 2, FirstResponse: "soon"}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, invalid); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("an unknown value: %v, want %v", err, ErrOutOfRange)
	}
}

func TestFirstResponseIsAwaitedWhileTheSameUpdateContinues(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*appspec.Spec)
		want   FirstResponse
	}{
		"a longer wait": {func(s *appspec.Spec) { s.Rollout.HealthyWithin *= 2 }, FirstResponseAwaited},
		"no limit":      {func(s *appspec.Spec) { s.Rollout.MaxErrors = "" }, ""},
		"another image": {func(s *appspec.Spec) { s.Image = "acts:fixed" }, ""},
	} {
		s := awaitingUpdate(t)
		spec := s.Services[0].Spec
		c.change(&spec)

		r := mustApply(t, s, PutService{Spec: spec}).Services[0].Newest()
		if r.Number != 3 || r.FirstResponse != c.want {
			t.Errorf("%s: revision %d has %q, want 3 with %q", name, r.Number, r.FirstResponse, c.want)
		}
	}
}
