package fsm

import (
	"errors"
	"strings"
	"testing"

	"orch/fsm/appspec"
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

func movedTo(s *State, id, addr string) Node {
	n, _ := s.Node(id)
	return Node{ID: id, Addr: addr, RaftAddr: addr + ":7481", APIAddr: addr + ":7480", Index: n.Index}
}

func twoNodesWithTunnel(t *testing.T) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: IntegrityLevel, Seen: s.Applied})
	s = mustApply(t, s, SetWireGuard{Mode: WireGuardOn})
	for _, n := range s.Nodes {
		s = mustApply(t, s, ReportWireGuard{Node: n.ID, PublicKey: n.ID + strings.Repeat("A", 41) + "=", BindAddr: n.Addr})
	}
	return s
}

func TestLiveNodesSwapAddresses(t *testing.T) {
	s := twoNodesWithTunnel(t)
	s = mustApply(t, s, MoveNodes{Nodes: []Node{movedTo(s, "n1", "10.0.0.2"), movedTo(s, "n2", "10.0.0.1")}})
	for i, want := range []string{"10.0.0.2", "10.0.0.1"} {
		n := s.Nodes[i]
		if n.Addr != want || n.Status != NodeAlive {
			t.Errorf("node = %+v, want it alive at %s", n, want)
		}
		if p, _ := s.WireGuardPeer(n.ID); p.BindAddr != want || p.Number != i+1 {
			t.Errorf("peer = %+v, want number %d at %s", p, i+1, want)
		}
	}
}

func TestNodeTakesTunnelAddressOfDeadNode(t *testing.T) {
	s := twoNodesWithTunnel(t)
	for _, n := range s.Nodes {
		s = mustApply(t, s, SetNodeStatus{ID: n.ID, Seen: n.Index, Status: NodeDead})
	}
	s = mustApply(t, s, PutNode{Node: movedTo(s, "n1", "10.0.0.2")})
	if p := s.WireGuard.Peers; len(p) != 1 || p[0].Node != "n1" || p[0].BindAddr != "10.0.0.2" {
		t.Errorf("peers = %+v, want only n1, at 10.0.0.2", p)
	}
}

func TestInvalidMoveOfNodeIsRefused(t *testing.T) {
	s := twoNodesWithTunnel(t)
	for want, edit := range map[error]func(*Node){
		ErrAddrInUse:  func(n *Node) { n.APIAddr = "10.0.0.2:7480" },
		ErrNoSuchNode: func(n *Node) { n.ID = "n9" },
		ErrOutOfRange: func(n *Node) { n.RaftAddr = "" },
		ErrExists:     func(n *Node) { n.Key = "another" },
		ErrStale:      func(n *Node) { n.Index-- },
	} {
		n := movedTo(s, "n1", "10.0.1.1")
		edit(&n)
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, MoveNodes{Nodes: []Node{n}}); !errors.Is(err, want) {
			t.Errorf("move to %+v: %v, want %v", n, err, want)
		}
	}
}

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

func impairmentSamples() map[string]Command {
	row := Row{Service: "web", Number: 1, Generation: 2, Seen: 9}

	return map[string]Command{
		"175-set-node-impaired": SetNodeImpaired{Node: "n1", Impaired: true, SilentSince: 7, Reason: "its engine hangs"},
		"176-skip-stop":         SkipStop{Row: row, Reason: "it may still run"},

		"159-restart-unhealthy-level-22-node": RestartUnhealthy{Row: row, Deadline: 7, Node: "n2"},
	}
}

func impairmentSnapshot() *State {
	s := maxInFlightSnapshot()
	s.Services[0].FailedAlone = Unfit{Node: "n1", Build: 1, At: 5}
	s.Nodes = []Node{{ID: "n1", Status: NodeAlive, Impaired: true, SilentSince: 7}}
	s.Containers = []Container{{Service: "web", Number: 1, Generation: 1, Node: "n1", Port: 8000, Build: 1,
		Desired: Stopped, Observed: Running, StopSkipped: true}}
	return s
}

func beatRow(s *State) Container {
	row, _ := s.Container("beat", 1)
	return row
}

func observeBeat(t *testing.T, s *State, phase Phase) *State {
	row := beatRow(s)
	return mustApply(t, s, Observe{Node: row.Node, Service: "beat", Number: 1, Generation: row.Generation, Phase: phase})
}

func TestImpairmentOutlastsRegistration(t *testing.T) {
	s := clusterWithBeat(t, appspec.SpecMarks{})
	mark := SetNodeImpaired{Node: "n1", Impaired: true, SilentSince: 7}
	s = mustApply(t, s, mark)

	if again := mustApply(t, s, mark); len(again.Events) != len(s.Events) {
		t.Error("the same mark added another event")
	}

	n, _ := s.Node("n1")
	s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: n.RaftAddr, APIAddr: n.APIAddr, Version: "newer"}})
	if n, _ = s.Node("n1"); !n.Impaired || n.SilentSince != 7 {
		t.Errorf("node = %+v, want it still impaired and silent", n)
	}
}

func TestSkippedRowStaysUntilItHasStopped(t *testing.T) {
	s := observeBeat(t, clusterWithBeat(t, appspec.SpecMarks{}), Running)

	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, SkipStop{Row: beatRow(s).Row()}); !errors.Is(err, ErrStale) {
		t.Fatalf("skipping the stop of a running row: %v, want ErrStale", err)
	}

	s = mustApply(t, s, Renew{Row: beatRow(s).Row(), Node: "n1", Build: beatRow(s).Build})
	s = mustApply(t, s, Stop{Row: beatRow(s).Row()})
	s = mustApply(t, s, SkipStop{Row: beatRow(s).Row()})
	s = mustApply(t, s, StopService{Service: "beat", Stopped: true})

	if sv, _ := s.Service("beat"); !beatRow(s).StopSkipped || s.ServiceAtRest(sv) {
		t.Fatalf("row = %+v, want it kept, so that its service is not at rest", beatRow(s))
	}

	s = mustApply(t, s, StopService{Service: "beat"})
	if s = observeBeat(t, s, Stopped); len(s.Rows("beat")) != 0 {
		t.Errorf("rows = %+v, want the skipped one removed instead of restarted", s.Rows("beat"))
	}
}

func TestUnhealthyRowRestartsOnAnotherNode(t *testing.T) {
	s := observeBeat(t, clusterWithBeat(t, appspec.SpecMarks{}), Running)

	s = mustApply(t, s, RestartUnhealthy{Row: beatRow(s).Row(), Node: "n2"})
	s = observeBeat(t, s, Stopped)

	sv, _ := s.Service("beat")
	row := beatRow(s)
	if row.Node != "n2" || row.Port != 8100 || row.Restarts.Count != 1 || sv.FailedAlone.Node != "n1" {
		t.Errorf("row = %+v, failed alone on %q; want one restart, on n2 at port 8100", row, sv.FailedAlone.Node)
	}
}
