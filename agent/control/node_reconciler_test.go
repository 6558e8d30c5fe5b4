package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func nodeHasStatus(id string, want fsm.NodeStatus) func(*fsm.State) bool {
	return func(v *fsm.State) bool { n, _ := v.Node(id); return n.Status == want }
}

// The whole host is lost: gossip and the API agree, and its containers do not respond.
func TestContainersOfLostNodeAreRescheduled(t *testing.T) {
	withThreeNodes(t, 6, func(c *fakeCluster, _ *Control) {
		c.locked(func() { c.gossip["b"] = "dead" })
		c.holdsFor(5*time.Second, "gossip alone does not mark a node dead", func(v *fsm.State) bool {
			n, _ := v.Node("b")
			return n.Status != fsm.NodeDead && c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 6: 1})(v)
		})
		var lost []fsm.Container
		for _, r := range c.View().RowsOn("b") {
			lost = append(lost, r)
			c.net.locked(func() { c.net.cut[rowAddr(r)] = true })
			c.net.stop(rowAddr(r))
		}
		c.locked(func() { c.apiDown["b"] = true })
		c.waitUntil(1500*time.Millisecond, "dead", nodeHasStatus("b", fsm.NodeDead))
		took := c.waitUntil(2*time.Second, "its rows run elsewhere", func(v *fsm.State) bool {
			return len(v.RowsOn("b")) == 0 && healthyRows(6)(v)
		})
		if took > 200*time.Millisecond {
			t.Errorf("rescheduling took %s, want at most 200ms including 100ms of starts", took)
		}
		for _, old := range lost {
			r := mustRow(t, c, old.Number)
			if r.Node == "b" || r.Port != old.Port || r.Generation != 2 {
				t.Errorf("before %+v\nafter %+v", old, r)
			}
		}
		if a, cc := len(c.View().RowsOn("a")), len(c.View().RowsOn("c")); a != 3 || cc != 3 {
			t.Errorf("a has %d rows, c %d", a, cc)
		}
		c.locked(func() { c.gossip["b"] = "alive" })
		c.holdsFor(5*time.Second, "gossip alone does not mark a node alive", nodeHasStatus("b", fsm.NodeDead))
		c.locked(func() { c.apiDown["b"] = false })
		c.waitUntil(1500*time.Millisecond, "back", nodeHasStatus("b", fsm.NodeAlive))
		if got := c.memberChanges(); len(got) != 0 {
			t.Errorf("membership changes = %v, want none", got)
		}
	})
}

// Only the daemon is lost, and its containers keep serving.
func TestContainersKeepServingWhenDaemonDies(t *testing.T) {
	withSpecOnThreeNodes(t, crashingSpec(1), 6, func(c *fakeCluster, _ *Control) {
		gens := c.generations()
		c.locked(func() { c.gossip["b"], c.apiDown["b"] = "dead", true })
		c.waitUntil(1500*time.Millisecond, "dead", nodeHasStatus("b", fsm.NodeDead))
		c.holdsFor(time.Minute, "its containers keep serving", func(v *fsm.State) bool {
			return healthyRows(6)(v) && c.sameGenerations(gens)(v)
		})
		r := c.View().RowsOn("b")[0]
		c.net.container(rowAddr(r)).setFaults(true, false)
		c.waitUntil(2*time.Second, "a failing container is recreated elsewhere", func(*fsm.State) bool {
			now := mustRow(t, c, r.Number)
			return now.Node != "b" && now.Status
		})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 1})
		c.waitUntil(time.Second, "the others are removed without their node's confirmation", func(v *fsm.State) bool { return len(v.Rows("acts")) == 1 })
	})
}

// A node is promoted only after it has caught up and then stayed healthy without interruption.
func TestNewNodeIsPromotedWhenStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		_, stop := c.startLeader("a")
		defer stop()
		c.locked(func() { c.lag["b"] = 50 })
		for range 60 {
			c.mustPropose(fsm.Note{What: "test"})
		}
		c.join("b")
		c.waitUntil(time.Second, "a non-voter", func(*fsm.State) bool { return slices.Contains(c.memberChanges(), "nonvoter b") })
		c.holdsFor(10*time.Second, "not caught up", func(*fsm.State) bool { return len(c.memberChanges()) == 1 })
		c.locked(func() { c.lag["b"] = 0 })
		c.holdsFor(1800*time.Millisecond, "not for long enough", func(*fsm.State) bool { return len(c.memberChanges()) == 1 })
		c.locked(func() { c.heartbeatLost["b"] = true })
		c.holdsFor(300*time.Millisecond, "a heartbeat is lost", func(*fsm.State) bool { return len(c.memberChanges()) == 1 })
		c.locked(func() { c.heartbeatLost["b"] = false })
		took := c.waitUntil(3*time.Second, "a voter", func(*fsm.State) bool { return slices.Contains(c.memberChanges(), "voter b") })
		if took < defaultStableTime {
			t.Errorf("promoted %s after the lost heartbeat, want the full stable time", took)
		}
		c.holdsFor(10*time.Second, "and that is all", func(*fsm.State) bool { return len(c.memberChanges()) == 2 })
	})
}

// A voter that is alive but cannot acknowledge writes does not count toward the remaining majority.
func TestVoterIsNotRemovedWithoutHealthyMajority(t *testing.T) {
	for name, fault := range map[string]func(c *fakeCluster, on bool){
		"its disk is full":            func(c *fakeCluster, on bool) { c.fenced["c"] = on },
		"its API does not respond":    func(c *fakeCluster, on bool) { c.apiDown["c"] = on },
		"heartbeats do not reach it":  func(c *fakeCluster, on bool) { c.heartbeatLost["c"] = on },
		"it reports having no leader": func(c *fakeCluster, on bool) { c.noLeader["c"] = on },
		"its applied index lags":      func(c *fakeCluster, on bool) { c.lag["c"] = map[bool]uint64{true: 4}[on] },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "a", "b", "c")
				c.locked(func() { fault(c, true) })
				_, stop := c.startLeader("a")
				defer stop()
				b, _ := c.View().Node("b")
				c.mustPropose(fsm.SetNodeStatus{ID: "b", Seen: b.Index, Status: fsm.NodeDraining, Reason: "orchctl leave"})
				c.holdsFor(time.Minute, "it remains a voter", func(*fsm.State) bool { return len(c.memberChanges()) == 0 })
				c.locked(func() { fault(c, false) })
				c.waitUntil(3*time.Second, "it has left", nodeHasStatus("b", fsm.NodeLeft))
			})
		})
	}
}

// If the transfer to one healthy voter fails, the next is tried.
func TestLeadershipTransfersToHealthyVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c", "d", "e")
		c.locked(func() {
			c.fenced["b"], c.heartbeatLost["c"], c.failChange["transfer d"] = true, true, true
		})
		_, stop := c.startLeader("a")
		defer stop()
		a, _ := c.View().Node("a")
		c.mustPropose(fsm.SetNodeStatus{ID: "a", Seen: a.Index, Status: fsm.NodeDraining, Reason: "orchctl leave"})
		c.waitUntil(2*time.Second, "handed over", func(*fsm.State) bool { return len(c.memberChanges()) > 0 })
		if got := c.memberChanges()[0]; got != "transfer e" {
			t.Errorf("first change = %q, want a transfer to e", got)
		}
	})
}

func TestTransferPrefersMostUpToDateVoter(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeDraining}, {ID: "b", Status: fsm.NodeAlive},
		{ID: "c", Status: fsm.NodeAlive}, {ID: "d", Status: fsm.NodeSuspect}}}
	list := []Voter{{"a", "", true}, {"b", "", true}, {"c", "", true}, {"d", "", true}}
	health := map[string]memberHealth{"b": {Healthy: true, Applied: 7}, "c": {Healthy: true, Applied: 9}, "d": {Healthy: true, Applied: 9}}
	var got []string
	for _, ch := range planVoters(v, list, health, Config{Node: "a", Now: func() int64 { return 0 }}) {
		got = append(got, ch.describe())
	}
	if want := []string{"transfer leadership to c", "transfer leadership to b"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// A lost host is reinstalled under another name.
func TestNewNodeTakesAddressOfDeadNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c", "z")
		c.locked(func() { c.failChange["nonvoter z"] = true; delete(c.voters, "z") }) // whatever the reason
		_, stop := c.startLeader("a")
		defer stop()
		c.locked(func() { c.gossip["c"], c.apiDown["c"] = "dead", true })
		c.waitUntil(2*time.Second, "dead", nodeHasStatus("c", fsm.NodeDead))
		c.holdsFor(10*time.Second, "it remains a voter", func(*fsm.State) bool { return len(c.memberChanges()) == 0 })
		c.mustPropose(fsm.PutNode{Node: fsm.Node{ID: "b2", Addr: "c", APIAddr: "api-c", RaftAddr: "raft-c"}})
		c.locked(func() { c.gossip["b2"] = "alive" })
		c.waitUntil(10*time.Second, "the new node is a voter", func(*fsm.State) bool { return slices.Contains(c.memberChanges(), "voter b2") })
		if got := c.memberChanges(); !slices.Equal(got, []string{"remove c", "nonvoter b2", "voter b2"}) {
			t.Errorf("membership changes = %v, want c removed and b2 added and promoted", got)
		}
	})
}

func TestNodeDeadForADayIsRemoved(t *testing.T) {
	withDeployedService(t, 6, nil, func(c *fakeCluster, stop func()) {
		c.locked(func() { c.gossip["b"], c.apiDown["b"] = "dead", true })
		c.waitUntil(2*time.Second, "dead", nodeHasStatus("b", fsm.NodeDead))
		stop()
		time.Sleep(reapAfter - time.Minute) // with no leader, because a day of probing takes minutes
		_, stop = c.startLeader("c")
		defer stop()
		c.holdsFor(50*time.Second, "it may come back", withRowBounds(t, 6, 7, nodeHasStatus("b", fsm.NodeDead)))
		c.waitUntil(time.Minute, "it is out", nodeHasStatus("b", fsm.NodeLeft))
		if got := c.memberChanges(); !slices.Equal(got, []string{"remove b"}) {
			t.Errorf("membership changes = %v, want b removed", got)
		}
	})
}

// A daemon that goes down while leaving continues to leave when it comes back. Its containers are
// recreated elsewhere in the meantime, and none moves back.
func TestLeaveResumesAfterNodeRestart(t *testing.T) {
	for name, containers := range map[string]bool{"its containers keep serving": true, "its machine restarts": false} {
		t.Run(name, func(t *testing.T) {
			withDeployedService(t, 6, nil, func(c *fakeCluster, stop func()) {
				c.locked(func() { c.failChange["remove b"] = true }) // this keeps it in the leaving state
				b, _ := c.View().Node("b")
				c.mustPropose(fsm.SetNodeStatus{ID: "b", Seen: b.Index, Status: fsm.NodeDraining, Reason: "orchctl leave"})
				c.locked(func() { c.gossip["b"], c.apiDown["b"] = "dead", true })
				if !containers {
					for _, r := range c.View().RowsOn("b") {
						c.net.stop(rowAddr(r))
					}
				}
				c.waitUntil(2*time.Second, "dead", nodeHasStatus("b", fsm.NodeDead))
				if pending := Upcoming(c.View(), nowMillis(), nil); !slices.ContainsFunc(pending, func(p Pending) bool {
					return p.What == "remove node b" && strings.Contains(p.Reason, "continue to leave if it comes back")
				}) {
					t.Errorf("pending: %+v", pending)
				}
				moved := func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && allRunning(6, "acts:1")(v) }
				if containers {
					moved = withRowBounds(t, 6, 7, moved)
				}
				c.waitUntil(10*time.Second, "its rows are elsewhere", moved)
				stop() // the new leader must find the leave in the state
				_, stop = c.startLeader("c")
				defer stop()
				c.holdsFor(time.Minute, "it is waited for", nodeHasStatus("b", fsm.NodeDead))
				c.locked(func() { c.gossip["b"], c.apiDown["b"], c.failChange["remove b"] = "alive", false, false })
				c.waitUntil(2*time.Second, "it continues to leave", func(v *fsm.State) bool {
					if n, _ := v.Node("b"); n.Status == fsm.NodeAlive {
						c.t.Fatal("the node became alive, want it to continue leaving")
					}
					return nodeHasStatus("b", fsm.NodeLeft)(v)
				})
				c.holdsFor(time.Minute, "and nothing moves back", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && allRunning(6, "acts:1")(v) })
			})
		})
	}
}

func TestPlanNodes(t *testing.T) {
	node := func(s fsm.NodeStatus) *fsm.State {
		return &fsm.State{Nodes: []fsm.Node{{ID: "b", Status: s, Index: 7}}}
	}
	for name, tc := range map[string]struct {
		is   fsm.NodeStatus
		s    nodeObservation
		want fsm.NodeStatus
	}{
		"alive":                     {fsm.NodeAlive, nodeObservation{Gossip: "alive"}, ""},
		"briefly suspect":           {fsm.NodeAlive, nodeObservation{Gossip: "suspect", For: 500 * time.Millisecond}, ""},
		"suspect for long":          {fsm.NodeAlive, nodeObservation{Gossip: "suspect", For: time.Second}, fsm.NodeSuspect},
		"no longer suspect":         {fsm.NodeSuspect, nodeObservation{Gossip: "alive"}, fsm.NodeAlive},
		"dead in gossip only":       {fsm.NodeAlive, nodeObservation{Gossip: "dead", APIResponds: true}, fsm.NodeSuspect},
		"still dead in gossip only": {fsm.NodeSuspect, nodeObservation{Gossip: "dead", APIResponds: true}, ""},
		"dead in gossip and API":    {fsm.NodeSuspect, nodeObservation{Gossip: "dead"}, fsm.NodeDead},
		"stopped on purpose":        {fsm.NodeAlive, nodeObservation{Gossip: "left"}, fsm.NodeDead},
		"briefly absent":            {fsm.NodeAlive, nodeObservation{Gossip: "absent", For: time.Second}, ""},
		"absent for long":           {fsm.NodeAlive, nodeObservation{Gossip: "absent", For: 3 * time.Second}, fsm.NodeDead},
		"absent but API responds":   {fsm.NodeAlive, nodeObservation{Gossip: "absent", For: time.Hour, APIResponds: true}, ""},
		"dead stays dead":           {fsm.NodeDead, nodeObservation{Gossip: "dead"}, ""},
		"back in gossip only":       {fsm.NodeDead, nodeObservation{Gossip: "alive"}, ""},
		"back":                      {fsm.NodeDead, nodeObservation{Gossip: "alive", APIResponds: true}, fsm.NodeAlive},
		"draining stays":            {fsm.NodeDraining, nodeObservation{Gossip: "alive"}, ""},
		"draining and suspect":      {fsm.NodeDraining, nodeObservation{Gossip: "suspect", For: time.Hour}, ""},
		"draining and dead":         {fsm.NodeDraining, nodeObservation{Gossip: "dead"}, fsm.NodeDead},
		"left is left":              {fsm.NodeLeft, nodeObservation{Gossip: "dead"}, ""},
	} {
		plan := planNodes(node(tc.is), "a", map[string]nodeObservation{"b": tc.s})
		var got fsm.NodeStatus
		if len(plan) > 0 {
			cmd := plan[0].Command.(fsm.SetNodeStatus)
			got = cmd.Status
			if cmd.Seen != 7 || cmd.Reason == "" {
				t.Errorf("%s: %+v", name, cmd)
			}
		}
		if got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestPlanVoters(t *testing.T) {
	const day = int64(24 * time.Hour / time.Millisecond)
	cfg := Config{Node: "a", Now: func() int64 { return 10 * day }, Stable: 2 * time.Second}
	node := func(id string, s fsm.NodeStatus, since int64) fsm.Node {
		return fsm.Node{ID: id, Status: s, Since: since, RaftAddr: "raft-" + id}
	}
	at := func(id, addr string) fsm.Node { return fsm.Node{ID: id, Status: fsm.NodeAlive, RaftAddr: addr} }
	a, b, c := node("a", fsm.NodeAlive, 0), node("b", fsm.NodeAlive, 0), node("c", fsm.NodeAlive, 0)
	voter := func(id string) Voter { return Voter{id, "raft-" + id, true} }
	all := []Voter{voter("a"), voter("b"), voter("c")}
	onB := []fsm.Container{{Service: "acts", Number: 1, Node: "b"}}
	oldB := []Voter{voter("a"), {"b", "old", true}, voter("c")}
	for name, tc := range map[string]struct {
		nodes []fsm.Node
		rows  []fsm.Container
		list  []Voter
		unfit map[string]bool
		want  string
	}{
		"all there":                        {[]fsm.Node{a, b, c}, nil, all, nil, ""},
		"new":                              {[]fsm.Node{a, b, c}, nil, all[:2], nil, "add as non-voter c raft-c"},
		"moved":                            {[]fsm.Node{a, b, c}, nil, []Voter{voter("a"), voter("b"), {"c", "old", true}}, nil, "add as non-voter c raft-c"},
		"moved, leaves":                    {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), c}, onB, oldB, nil, "add as non-voter b raft-b"},
		"moved, suspect":                   {[]fsm.Node{a, node("b", fsm.NodeSuspect, 0), c}, nil, oldB, nil, "add as non-voter b raft-b"},
		"behind":                           {[]fsm.Node{a, b, c}, nil, []Voter{voter("a"), voter("b"), {"c", "raft-c", false}}, map[string]bool{"c": true}, ""},
		"caught up":                        {[]fsm.Node{a, b, c}, nil, []Voter{voter("a"), voter("b"), {"c", "raft-c", false}}, nil, "promote to voter c raft-c"},
		"a dead one is not added":          {[]fsm.Node{a, b, node("c", fsm.NodeDead, 10*day)}, nil, all[:2], nil, ""},
		"dead":                             {[]fsm.Node{a, b, node("c", fsm.NodeDead, 10*day)}, nil, all, nil, ""},
		"dead for long":                    {[]fsm.Node{a, b, node("c", fsm.NodeDead, 9*day)}, nil, all, nil, "remove c "},
		"dead, no longer a member":         {[]fsm.Node{a, b, node("c", fsm.NodeDead, 9*day)}, nil, all[:2], nil, "mark as left c "},
		"dead, owns rows":                  {[]fsm.Node{a, node("b", fsm.NodeDead, 0), c}, onB, all, nil, ""},
		"below a quorum":                   {[]fsm.Node{a, node("b", fsm.NodeDead, 10*day), node("c", fsm.NodeDead, 9*day)}, nil, all, nil, ""},
		"leaves, owns rows":                {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), c}, onB, all, nil, ""},
		"leaves":                           {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), c}, nil, all, nil, "remove b "},
		"leaves, below a quorum":           {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), node("c", fsm.NodeDead, 10*day)}, nil, all, nil, ""},
		"leaves, the other is unhealthy":   {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), c}, nil, all, map[string]bool{"c": true}, ""},
		"left, the other is unhealthy":     {[]fsm.Node{a, node("b", fsm.NodeLeft, 0), c}, nil, all, map[string]bool{"c": true}, ""},
		"one transfer target is unhealthy": {[]fsm.Node{node("a", fsm.NodeDraining, 0), b, c}, nil, all, map[string]bool{"b": true}, "transfer leadership to c "},
		"at the address of a dead one":     {[]fsm.Node{a, node("b", fsm.NodeDead, 10*day), c, at("d", "raft-b")}, nil, all, nil, "remove b "},
		"at the address of a needed voter": {[]fsm.Node{a, node("b", fsm.NodeDead, 10*day), c, at("d", "raft-b")}, nil, all, map[string]bool{"c": true}, ""},
		"at the address of one that moves": {[]fsm.Node{a, at("b", "raft-x"), c, at("d", "raft-b")}, nil, all, nil, "add as non-voter b raft-x"},
		"two exchange addresses":           {[]fsm.Node{a, at("b", "raft-c"), at("c", "raft-b")}, nil, all, nil, "remove c "},
		"leaves a pair":                    {[]fsm.Node{a, node("b", fsm.NodeDraining, 0)}, nil, all[:2], nil, "remove b "},
		"leaves, no longer a member":       {[]fsm.Node{a, node("b", fsm.NodeDraining, 0), c}, nil, []Voter{all[0], all[2]}, nil, "mark as left b "},
		"the leader leaves":                {[]fsm.Node{node("a", fsm.NodeDraining, 0), node("b", fsm.NodeSuspect, 0), c}, nil, all, nil, "transfer leadership to c "},
		"the last voter stays":             {[]fsm.Node{node("a", fsm.NodeDraining, 0)}, nil, all[:1], nil, ""},
		"left, still a voter":              {[]fsm.Node{a, node("b", fsm.NodeLeft, 0), c}, nil, all, nil, "remove b "},
		"left":                             {[]fsm.Node{a, node("b", fsm.NodeLeft, 0), c}, nil, []Voter{all[0], all[2]}, nil, ""},
		"removed from the node list":       {[]fsm.Node{a, c}, nil, all, nil, "remove b "},
		"bootstrap":                        {nil, nil, all[:1], nil, ""},
	} {
		v := &fsm.State{Nodes: tc.nodes, Containers: tc.rows}
		health := map[string]memberHealth{}
		for _, n := range tc.nodes {
			healthy := (n.Status == fsm.NodeAlive || n.Status == fsm.NodeDraining) && !tc.unfit[n.ID]
			health[n.ID] = memberHealth{Healthy: healthy, For: time.Minute}
		}
		got := ""
		if plan := planVoters(v, tc.list, health, cfg); len(plan) > 0 {
			ch := plan[0]
			got = ch.describe() + " " + ch.addr
			if ch.reason == "" {
				t.Errorf("%s: no reason", name)
			}
		}
		if got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}
