package fsm

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"
)

func wireGuardReport(node byte, ready bool) ReportWireGuard {
	return ReportWireGuard{
		Node: fmt.Sprint("n", node), BindAddr: fmt.Sprint("10.0.0.", node), Ready: ready,
		PublicKey: base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{node}, 32)),
	}
}

func wireGuardState() *State {
	return &State{Level: WireGuardLevel, ClusterID: "c", Nodes: []Node{
		{ID: "n1", Key: "a", Status: NodeAlive}, {ID: "n2", Key: "b", Status: NodeAlive}, {ID: "n3", Key: "c", Status: NodeDead},
	}}
}

func TestWireGuardTurnsOnWhenEveryLiveNodeIsReady(t *testing.T) {
	s, on := wireGuardState(), SetWireGuard{Mode: WireGuardOn}
	for i, step := range []struct {
		command Command
		want    WireGuardMode
	}{
		{wireGuardReport(1, true), ""},
		{on, WireGuardStarting},
		{wireGuardReport(1, true), WireGuardStarting},
		{wireGuardReport(2, false), WireGuardStarting},
		{wireGuardReport(2, true), WireGuardOn},
		{wireGuardReport(2, false), WireGuardOn},
		{on, WireGuardOn},
		{SetWireGuard{Mode: WireGuardOff}, WireGuardOff},
		{on, WireGuardStarting},
		{wireGuardReport(2, true), WireGuardStarting},
	} {
		if s = mustApply(t, s, step.command); s.WireGuard.Mode != step.want {
			t.Fatalf("step %d: mode is %q, want %q", i, s.WireGuard.Mode, step.want)
		}
	}
	s.Nodes[0].Status, s.Nodes[1].Key = NodeLeft, "another machine"
	for _, n := range s.Nodes {
		if p, ok := s.WireGuardPeer(n.ID); ok {
			t.Errorf("a former member is still a peer: %+v", p)
		}
	}
}

func TestWireGuardRefusesBadCommands(t *testing.T) {
	first, second := wireGuardReport(1, false), wireGuardReport(2, false)
	s := mustApply(t, mustApply(t, wireGuardState(), SetWireGuard{Mode: WireGuardOn}), first)
	for c, want := range map[Command]error{
		SetWireGuard{Mode: WireGuardStarting}:                                              ErrOutOfRange,
		wireGuardReport(9, false):                                                          ErrNoSuchNode,
		ReportWireGuard{Node: "n2", PublicKey: "AAAA", BindAddr: second.BindAddr}:          ErrOutOfRange,
		ReportWireGuard{Node: "n2", PublicKey: second.PublicKey, BindAddr: "host"}:         ErrOutOfRange,
		ReportWireGuard{Node: "n2", PublicKey: first.PublicKey, BindAddr: second.BindAddr}: ErrExists,
		ReportWireGuard{Node: "n2", PublicKey: second.PublicKey, BindAddr: first.BindAddr}: ErrExists,
	} {
		if _, err := c.apply(&draft{State: *s}); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", c, err, want)
		}
	}
}

func TestWireGuardOffIsRecordedAsAFirstChoice(t *testing.T) {
	for level, want := range map[int]WireGuardMode{SafeDefaultsLevel - 1: "", SafeDefaultsLevel: WireGuardOff} {
		s := wireGuardState()
		s.Level = level
		if s = mustApply(t, s, SetWireGuard{Mode: WireGuardOff}); s.WireGuard.Mode != want {
			t.Errorf("level %d: mode is %q, want %q", level, s.WireGuard.Mode, want)
		}
	}
}
