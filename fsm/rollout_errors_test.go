package fsm

import (
	"errors"
	"math/rand/v2"
	"testing"

	"orch/fsm/appspec"
)

func errorsOf(failures, requests, oldFailures, oldRequests int64) ErrorTotals {
	updated := ResponseCounts{Requests: requests, Failures: failures}
	return WindowErrors(updated, ResponseCounts{Requests: oldRequests, Failures: oldFailures}, failures)
}

func errorReportSample() ReportResponses {
	return ReportResponses{Node: "n1", Service: "acts", Revision: 2, Errors: errorsOf(30, 30, 1, 60)}
}

func regressionSnapshot() *State {
	totals := errorReportSample().Errors
	revision := Revision{Number: 2, Build: 2, Regression: Regression{}.after(totals, 10_000)}
	web := Service{Name: "web", Revisions: []Revision{revision}, ResponseReports: []ResponseReport{{Node: "n1", Errors: totals}}}
	return &State{Level: SafeDefaultsLevel, Applied: 9, Services: []Service{web}}
}

func updateAtLevel(t *testing.T, level int) (*State, appspec.Spec) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: level, Seen: s.Applied})

	spec := s.Services[0].Spec
	spec.Image = "acts:next"
	return mustApply(t, s, PutService{Spec: spec}), spec
}

func TestEqualVersionsHaveNoClearRegression(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	failuresOf := func(requests int64, share float64) (n int64) {
		for range requests {
			if random.Float64() < share {
				n++
			}
		}
		return n
	}

	for _, share := range []float64{1.0 / 3, 0.5, 0.9} {
		for _, requests := range []int64{1, 3, 50} {
			var r Regression
			for second := range int64(20_000) {
				r = r.after(errorsOf(failuresOf(requests, share), requests, failuresOf(requests, share), requests), 1000*second)
				if r.IsClear() && r.IsSerious() {
					t.Fatalf("both fail %.2f of %d requests a second: regression = %+v", share, requests, r)
				}
			}
		}
	}
}

func TestRegressionFollowsTheLatestResponses(t *testing.T) {
	for name, c := range map[string]struct {
		next  []ErrorTotals // one a second
		lasts bool
	}{
		"a quiet recovery":       {[]ErrorTotals{errorsOf(0, 1, 0, 1)}, false},
		"a recovery on its own":  {[]ErrorTotals{errorsOf(0, 1, 0, 0)}, false},
		"an outage of both":      {[]ErrorTotals{errorsOf(9, 9, 9, 9)}, false},
		"it still fails a third": {[]ErrorTotals{errorsOf(3, 9, 0, 9)}, false},
		"it fails on its own":    {[]ErrorTotals{errorsOf(9, 9, 0, 0)}, true},
		"no requests":            {[]ErrorTotals{{}}, true},
		"one node sees none":     {[]ErrorTotals{errorsOf(0, 50, 0, 50), errorsOf(500, 500, 0, 500)}, true},
	} {
		r := Regression{}.after(errorsOf(5000, 5000, 0, 5000), 1000)
		for second := range 60 {
			r = r.after(c.next[second%len(c.next)], int64(2000+1000*second))
		}
		if lasts := r.Since == 1000 && r.IsSerious() && r.IsClear(); lasts != c.lasts || (!lasts && r.Since != 0) {
			t.Errorf("%s: regression = %+v, want it to last: %t", name, r, c.lasts)
		}
	}
}

func TestErrorsWithoutTheOldVersionBeginNoRegression(t *testing.T) {
	if r := (Regression{}).after(errorsOf(500, 500, 0, 0), 1000); r != (Regression{ReportedAt: 1000}) {
		t.Errorf("regression = %+v, want none", r)
	}
}

func TestErrorReportsAreCountedOnce(t *testing.T) {
	s, spec := updateAtLevel(t, SafeDefaultsLevel)
	first, second := errorReportSample(), errorReportSample()
	second.Errors = first.Errors.Add(first.Errors)
	for _, report := range []ReportResponses{first, second, second, first} {
		s = mustApply(t, s, report)
	}

	want := s.Services[0].Newest().Regression
	if want.Responses != second.Errors.Compared || !want.MayBeWarmUp() || !CountsBuilds(s, s.Services[0]) {
		t.Errorf("regression = %+v, want the second report's totals, and more counts", want)
	}

	spec.Rollout.HealthyWithin *= 2
	if got := mustApply(t, s, PutService{Spec: spec}).Services[0].Newest().Regression; got != want {
		t.Errorf("with other settings: %+v, want %+v", got, want)
	}
	spec.Image = "acts:fixed"
	if got := mustApply(t, s, PutService{Spec: spec}).Services[0].Newest().Regression; got != (Regression{}) {
		t.Errorf("with another image: %+v, want none", got)
	}

	second.Errors.Margin = -1 << 62
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, second); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("an impossible margin: %v, want %v", err, ErrOutOfRange)
	}
}

func TestDefaultErrorLimitAndItsOptOutNeedTheSameLevel(t *testing.T) {
	s, spec := updateAtLevel(t, SafeDefaultsLevel-1)
	if s.HasDefaultErrorLimit(s.Services[0]) {
		t.Error("the default limit applies before the upgrade is finished")
	}

	spec.Rollout.MaxErrors = "100%"
	if level, key := RequiredLevel(PutService{Spec: spec}); level != SafeDefaultsLevel {
		t.Errorf("100%% needs level %d for %q, want %d", level, key, SafeDefaultsLevel)
	}
}
