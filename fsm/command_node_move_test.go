package fsm

import (
	"errors"
	"strings"
	"testing"
)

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
