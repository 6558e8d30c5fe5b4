package fsm

import "testing"

func TestNodeKeepsTheTimeAtWhichItJoined(t *testing.T) {
	for _, level := range []int{DeploymentLevel, IntegrityLevel} {
		n := Node{ID: "n4", RaftAddr: "r4", APIAddr: "a4"}
		s := mustApply(t, threeNodes(t, level), PutNode{Node: n})
		want := s.Stamp
		if level < IntegrityLevel {
			want = 0
		}
		n.Version = "newer"
		if got, _ := mustApply(t, s, PutNode{Node: n}).Node("n4"); got.Joined != want {
			t.Errorf("level %d: joined = %d, want %d", level, got.Joined, want)
		}
	}
}
