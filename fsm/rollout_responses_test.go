package fsm

import (
	"errors"
	"testing"
)

func TestResponseReportsAreCountedOnce(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: TrafficLevel, Seen: s.Applied})
	spec := s.Services[0].Spec
	spec.Image = "acts:next"
	s = mustApply(t, s, PutService{Spec: spec})
	one := comparisonOf(1, 10, 0, 90)
	two := one.Add(one)
	for _, r := range []ResponseReport{{"n2", one}, {"n1", one}, {"n1", two}, {"n1", two}, {"n1", one}} {
		s = mustApply(t, s, ReportResponses{r.Node, "acts", 2, r.Total, ""})
	}
	sum, otherSettings, otherImage := two.Add(one), spec, spec
	otherSettings.Rollout.MaxErrors, otherImage.Image = "5%", "acts:fixed"
	for name, c := range map[string]struct {
		end    Command
		newest Comparison
	}{
		"finished":       {EndRollout{Service: "acts", Revision: 2, Outcome: Good}, sum},
		"rolled back":    {RollBack{Service: "acts", Left: 2, To: 1, Failed: true}, Comparison{}},
		"other settings": {PutService{Spec: otherSettings}, sum},
		"other image":    {PutService{Spec: otherImage}, Comparison{}},
	} {
		ended := mustApply(t, s, c.end)
		if sv := ended.Services[0]; sv.Revisions[1].Responses != sum || sv.Newest().Responses != c.newest || sv.ResponseReports != nil {
			t.Errorf("%s: service = %+v, want %+v in revision 2, %+v in the newest, and no reports", name, sv, sum, c.newest)
		}
		if _, _, err := Apply(ended, ended.Applied+1, 1, s.Stamp, ReportResponses{"n2", "acts", 2, two, ""}); !errors.Is(err, ErrStale) {
			t.Errorf("%s: late report: %v, want %v", name, err, ErrStale)
		}
	}
	for c, want := range map[ReportResponses]error{
		{"n9", "acts", 2, one, ""}:                          ErrNoSuchNode,
		{"n1", "none", 2, one, ""}:                          ErrNoSuchService,
		{"n1", "acts", 2, comparisonOf(51, 50, 0, 50), ""}:  ErrOutOfRange,
		{"n1", "acts", 2, comparisonOf(0, 1<<60, 0, 1), ""}: ErrOutOfRange,
		{"n1", "acts", 2, Comparison{Excess: -1 << 63}, ""}: ErrOutOfRange,
	} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", c, err, want)
		}
	}
}
