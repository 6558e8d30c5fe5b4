package fsm

import "testing"

func TestExternalVolumeBelongsToProjectThatTookItOver(t *testing.T) {
	for _, c := range []struct {
		level          int
		importer, want string
	}{
		{ResilienceLevel, "staging", "staging"},
		{ResilienceLevel, "shop", ""},
		{IntegrityLevel, "staging", ""},
	} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: c.level})
		s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
		s = mustApply(t, s, PutProject{Name: "staging", Isolated: true})
		s = mustApply(t, s, ImportVolume{Key: "extra", Node: "n1", Incoming: "i", TakeOver: TakeOver{Project: c.importer}})

		imported, _ := s.Volume("extra")
		found := []FoundDirectory{{Key: "extra", Epoch: imported.Epoch}}
		s = mustApply(t, s, ReportVolumes{Node: "n1", Seen: s.Applied, Directories: found})
		s = mustApply(t, s, PutService{Spec: mounting(isolatedSpec("staging", "db"), "extra"), Share: true})

		if record, _ := s.Volume("extra"); record.Project != c.want {
			t.Errorf("level %d, imported for %s: project = %q, want %q", c.level, c.importer, record.Project, c.want)
		}
	}
}
