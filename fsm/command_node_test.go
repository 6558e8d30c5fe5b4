package fsm

import (
	"errors"
	"testing"
)

func TestReportedMemoryOutlivesOtherChangesOfTheNode(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: MemoryLevel, Seen: s.Applied})
	before, _ := s.Node("n1")
	s = mustApply(t, s, ReportMemory{Node: "n1", MemoryMiB: 2048})
	if again := mustApply(t, s, ReportMemory{Node: "n1", MemoryMiB: 2048}); again.Changed != s.Changed {
		t.Error("the same report changed the state again")
	}
	s = mustApply(t, s, SetNodeStatus{ID: "n1", Seen: before.Index, Status: NodeSuspect})
	before.Version = "next"
	s = mustApply(t, s, PutNode{Node: before})
	if n, _ := s.Node("n1"); n.MemoryMiB != 2048 || n.Version != "next" {
		t.Errorf("node = %+v, want 2048 MiB and the new version", n)
	}
	for c, want := range map[ReportMemory]error{
		{Node: "n9", MemoryMiB: 1}:       ErrNoSuchNode,
		{Node: "n1", MemoryMiB: -1}:      ErrOutOfRange,
		{Node: "n1", MemoryMiB: 1 << 62}: ErrOutOfRange,
	} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", c, err, want)
		}
	}
}
