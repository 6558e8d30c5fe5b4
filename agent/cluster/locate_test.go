package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// locatorNetwork runs locators in virtual time, on one state in which node nI is at host I. The test decides
// which node leads. The tests of package agent run them with Raft and TLS.
type locatorNetwork struct {
	t       *testing.T
	members []consensus.Member

	mu          sync.Mutex
	state       *fsm.State
	leader      string
	queries     int
	locators    map[string]*Locator       // by API address
	overrides   map[int]map[string]string // by host
	mayCampaign map[int]bool              // by host
}

func nodeAtHost(id string, host int) fsm.Node {
	ip := fmt.Sprint("10.0.0.", host)
	return fsm.Node{ID: id, Addr: ip, APIAddr: ip + ":7480", RaftAddr: ip + ":7481", GossipAddr: ip + ":7482"}
}

func newLocatorNetwork(t *testing.T, voters int) *locatorNetwork {
	n := &locatorNetwork{
		t: t, state: &fsm.State{Level: fsm.NewestLevel},
		locators: map[string]*Locator{}, overrides: map[int]map[string]string{}, mayCampaign: map[int]bool{},
	}
	for host := 1; host <= voters; host++ {
		node := nodeAtHost(fmt.Sprint("n", host), host)
		n.members = append(n.members, consensus.Member{ID: node.ID, Addr: node.RaftAddr, Voter: true})
		if _, err := n.commit(t.Context(), fsm.PutNode{Node: node}); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func (n *locatorNetwork) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *locatorNetwork) commit(_ context.Context, c fsm.Command) (result any, err error) {
	n.locked(func() { n.state, result, err = fsm.Apply(n.state, n.state.Applied+1, 1, 1, c) })
	return result, err
}

func (n *locatorNetwork) start(id string, host int) *Locator {
	self := nodeAtHost(id, host)
	l := &Locator{commit: n.commit, log: slog.New(slog.DiscardHandler), candidates: map[string]time.Time{}}
	l.clones = map[string]cloneSighting{}
	l.identity = datadir.NewIdentityStore(&datadir.Dir{Path: n.t.TempDir()}, nil)
	l.identity.Restore(datadir.Identity{ClusterID: "ours", NodeID: id})
	l.barrier = context.Context.Err
	l.override = func(addrs map[string]string) { n.locked(func() { n.overrides[host] = addrs }) }
	l.allowCandidate = func(allowed bool) { n.locked(func() { n.mayCampaign[host] = allowed }) }
	l.observe = func() (localView, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		return localView{
			self: self, level: n.state.Level, leader: n.leader, nodes: n.state.Nodes, members: n.members,
		}, nil
	}
	l.query = func(_ context.Context, addr string, req api.LocateRequest) (api.Location, error) {
		var other *Locator
		n.locked(func() {
			n.queries++
			other = n.locators[addr]
		})
		if other == nil {
			return api.Location{}, api.ErrUnreachable
		}
		return other.Locate(id, req)
	}
	n.locked(func() { n.locators[self.APIAddr] = l })
	go l.Run(n.t.Context())
	return l
}

// startAll starts n1, n2, … at the given hosts.
func (n *locatorNetwork) startAll(hosts ...int) {
	for i, host := range hosts {
		n.start(fmt.Sprint("n", i+1), host)
	}
}

func (n *locatorNetwork) wantOverrides(host int, want map[string]string) {
	n.t.Helper()
	time.Sleep(2 * candidateLifetime)
	n.mu.Lock()
	defer n.mu.Unlock()
	if got := n.overrides[host]; !maps.Equal(got, want) {
		n.t.Errorf("overrides at host %d = %v, want %v", host, got, want)
	}
}

func (n *locatorNetwork) wantCandidate(host int, want bool) {
	n.t.Helper()
	time.Sleep(confirmationLifetime / 2)
	n.mu.Lock()
	defer n.mu.Unlock()
	if got := n.mayCampaign[host]; got != want {
		n.t.Errorf("host %d may request votes = %v, want %v", host, got, want)
	}
}

func (n *locatorNetwork) wantRecorded(hosts ...int) {
	n.t.Helper()
	time.Sleep(time.Minute)
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, got := range n.state.Nodes {
		if want := nodeAtHost(got.ID, hosts[i]); !sameAddress(got, want) {
			n.t.Errorf("%s is recorded at %s, want %s", got.ID, got.Addr, want.Addr)
		}
	}
}

func TestLeaderRecordsNewAddresses(t *testing.T) {
	for name, hosts := range map[string][]int{
		"only node": {11}, "leader": {11, 2, 3}, "follower": {1, 12, 3}, "two nodes": {11, 12, 3},
		"followers swap": {1, 3, 2}, "all swap": {2, 3, 1},
	} {
		for _, level := range []int{fsm.IntegrityLevel - 1, fsm.IntegrityLevel} {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newLocatorNetwork(t, len(hosts))
					n.leader, n.state.Level = "n1", level
					n.startAll(hosts...)
					n.wantRecorded(hosts...)
				})
			})
		}
	}
}

func TestSettledClusterSendsNoLocateRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.leader = "n1"
		n.startAll(1, 2, 3)
		n.wantRecorded(1, 2, 3)
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.queries != 0 {
			t.Errorf("%d queries, want none", n.queries)
		}
	})
}

func TestMovedMajorityNeedsConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.startAll(11, 12)
		unmoved := n.start("n3", 3)
		n.wantOverrides(3, nil)
		n.wantOverrides(11, nil)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if _, err := unmoved.introduce(ctx, "10.0.0.11:7480"); !errors.Is(err, api.ErrNoLeader) {
			t.Errorf("join without an election = %v, want ErrNoLeader", err)
		}
		n.wantCandidate(12, true)
		n.wantOverrides(3, map[string]string{"n1": "10.0.0.11:7481", "n2": "10.0.0.12:7481"})
		n.wantOverrides(11, map[string]string{"n2": "10.0.0.12:7481"})
	})
}

// Behind a partition, the original n1 may have a quorum with n3.
func TestMovedNodeNeedsConfirmationWhileVoterIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		moved := n.start("n1", 11)
		n.start("n2", 2)
		n.wantOverrides(2, nil)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if _, err := moved.introduce(ctx, "10.0.0.2:7480"); !errors.Is(err, api.ErrNoLeader) {
			t.Errorf("join without an election = %v, want ErrNoLeader", err)
		}
		n.wantOverrides(2, map[string]string{"n1": "10.0.0.11:7481"})
		n.start("n1", 1)
		n.wantOverrides(2, nil)
	})
}

func TestCloneNeverReplacesRunningNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.startAll(1, 2)
		third, clone := n.start("n3", 3), n.start("n1", 11)
		for addr, l := range map[string]*Locator{"10.0.0.11:7480": third, "10.0.0.3:7480": clone} {
			if _, err := l.introduce(t.Context(), addr); !errors.Is(err, api.ErrBadRequest) {
				t.Errorf("join %s = %v, want a refusal", addr, err)
			}
		}
		n.wantOverrides(3, nil)
		for _, leader := range []string{"n1", "n2"} {
			n.locked(func() { n.leader = leader })
			n.wantRecorded(1, 2, 3)
		}
	})
}

func TestJoinOfMinorityListsMissingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 5)
		first := n.start("n1", 11)
		n.start("n2", 12)
		if missing, err := first.introduce(t.Context(), "10.0.0.12:7480"); err != nil || len(missing) != 3 {
			t.Errorf("join = %v, %v; want three nodes missing", missing, err)
		}
		for _, addr := range []string{"10.0.0.11:7480", "10.0.0.99:7480"} {
			if _, err := first.introduce(t.Context(), addr); !errors.Is(err, api.ErrMember) {
				t.Errorf("join %s = %v, want ErrMember", addr, err)
			}
		}
	})
}

func TestNodesOfOtherRecoveriesAreNotFound(t *testing.T) {
	self, other := nodeAtHost("n1", 1), nodeAtHost("n2", 2)
	v := localView{self: self, epoch: 1, nodes: []fsm.Node{self, other}}
	if found, err := v.identify(map[string]api.Location{other.APIAddr: {Node: other}}); err != nil || len(found) != 1 {
		t.Errorf("with an excluded peer: %v, %v; want only this node", found, err)
	}
	if _, err := v.identify(map[string]api.Location{other.APIAddr: {Node: other, Epoch: 2}}); err == nil {
		t.Error("an excluded node acts as a member")
	}
}

func TestMoveWaitsForGossip(t *testing.T) {
	self, old := nodeAtHost("n1", 1), nodeAtHost("n2", 2)
	v := localView{self: self, leader: "n1", nodes: []fsm.Node{self, old}, gossiped: map[string]string{"n2": old.GossipAddr}}
	s := searchResult{localView: v, found: map[string]api.Location{"n2": {Node: nodeAtHost("n2", 12)}}}
	if plan := s.planMoves(); plan != nil {
		t.Errorf("plan = %+v, want none while gossip has the node at its old address", plan)
	}
}

// A node that was admitted, but whose Raft port is blocked, has neither a leader nor a Raft configuration.
func TestRepeatedJoinFailsUntilLeaderReachesNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 2)
		n.members = nil
		n.startAll(1)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if _, err := n.start("n2", 2).introduce(ctx, "10.0.0.1:7480"); !errors.Is(err, api.ErrNoLeader) {
			t.Errorf("join = %v, want ErrNoLeader", err)
		}
	})
}

func TestMovedNodeRequestsVotesWhileAllVotersRespond(t *testing.T) {
	for _, hosts := range [][]int{{11, 2}, {11, 2, 3}} {
		synctest.Test(t, func(t *testing.T) {
			n := newLocatorNetwork(t, len(hosts))
			n.startAll(hosts...)
			n.wantCandidate(11, true)
			n.locked(func() { delete(n.locators, "10.0.0.2:7480") })
			n.wantCandidate(11, false)
		})
	}
}

func TestRefusedJoinConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.startAll(1, 2)
		if _, err := n.start("n1", 11).introduce(t.Context(), "10.0.0.2:7480"); !errors.Is(err, api.ErrBadRequest) {
			t.Errorf("join on a clone = %v, want a refusal", err)
		}
		n.locked(func() { delete(n.locators, "10.0.0.1:7480") })
		n.wantCandidate(11, false)
		n.wantOverrides(2, nil)
	})
}

func TestBriefAbsencesDoNotGiveRecordToClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.leader = "n1"
		n.startAll(1, 2, 13)
		original := n.start("n3", 3)
		for range 3 {
			time.Sleep(2 * moveAfter)
			n.locked(func() { delete(n.locators, "10.0.0.3:7480") })
			time.Sleep(moveAfter - checkInterval/2)
			n.locked(func() { n.locators["10.0.0.3:7480"] = original })
		}
		n.wantRecorded(1, 2, 3)
	})
}

func TestHandshakeAtRecordedAddressFindsNode(t *testing.T) {
	node := nodeAtHost("n1", 1)
	v := localView{nodes: []fsm.Node{node}}
	failure := context.DeadlineExceeded
	got, err := v.locateByHandshake("n1", node.APIAddr, failure)
	if err != nil || got.Node != node || !got.HasLeader {
		t.Errorf("after %q: %+v, %v; want n1 with HasLeader", failure, got, err)
	}
	if _, err := v.locateByHandshake("n1", "10.0.0.11:7480", failure); !errors.Is(err, failure) {
		t.Errorf("at another address: %v, want %v", err, failure)
	}
}
