package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func imageDataSamples() map[string]Command {
	return map[string]Command{
		"197-report-image-data": ReportImageData{Node: "n1", Service: "db", Number: 1, Created: 7, Path: "/data"},
	}
}

func imageDataSnapshot() *State {
	s := downContainerSnapshot()
	s.Containers[0].ImageData = "/data"
	return s
}

func TestImageDataBelongsToARowOnOneNode(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: SafeDefaultsLevel, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "db", Image: "db", Private: true}.WithDefaults()})
	s = mustApply(t, s, Place{Service: "db", Number: 1, Node: "n1", Port: 8100})
	report := ReportImageData{Node: "n1", Service: "db", Number: 1, Created: rowOfDB(s).Created, Path: "/data"}
	s = mustApply(t, s, report)

	for _, step := range []struct {
		node string
		want bool
	}{{"n1", true}, {"n2", false}} {
		s = mustApply(t, s, Relaunch{Row: rowOfDB(s).Row(), Node: step.node, Port: 8100})
		sv, _ := s.Service("db")
		if got := s.ServiceStopsFirst(sv); got != step.want {
			t.Errorf("stops first after a relaunch on %s = %t, want %t", step.node, got, step.want)
		}
	}

	if _, _, err := Apply(s, s.Applied+1, s.Term, s.Stamp, report); !errors.Is(err, ErrStale) {
		t.Errorf("report of the former node: error = %v, want %v", err, ErrStale)
	}
}

func rowOfDB(s *State) Container {
	row, _ := s.Container("db", 1)
	return row
}
