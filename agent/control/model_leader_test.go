package control

import (
	"errors"
	"slices"
	"time"

	"orch/fsm"
)

// modelLeader is one term of a leader: what its loops have observed since the election.
type modelLeader struct {
	m     *clusterModel
	node  *modelNode
	since int64
	plans []planFunc // by the index in modelLoops

	health     *healthChecker
	readiness  map[checkKey]checkState
	lostOwners map[lostOwner]time.Time
}

// modelLoop stands for the entry of leaderTerm.loops with the same name. Either plan is what that one
// passes to planLoop, or observe collects the observations for its plan.
type modelLoop struct {
	name    string
	plan    planFunc
	observe func(*modelLeader, *fsm.State, int64) []Action
}

var modelLoops = []modelLoop{
	{name: "health", observe: (*modelLeader).healthPass},
	{name: "readiness", observe: (*modelLeader).readinessPass},
	{name: "scale", plan: planScale},
	{name: "rows", plan: planRolloutAndRows},
	{name: "drain", observe: (*modelLeader).drainPass},
	{name: "tasks", plan: planTasks},
	{name: "sleep", plan: planSleep},
	{name: "jobs", observe: (*modelLeader).jobsPass},
	{name: "previews", plan: planPreviewRemovals},
	{name: "evictions", plan: planPreviewEvictions},
	{name: "volumes", plan: planMoves},
	{name: "restores", observe: (*modelLeader).restoresPass},
	{name: "rollbacks", plan: planDataRollbacks},
	{name: "atomic", plan: planAtomic},
	{name: "verify", plan: planVerifications},
	{name: "read-back", plan: planReadBacks},
	{name: "standby", plan: planStandby},
	{name: "nodes", observe: (*modelLeader).nodesPass},
	{name: "keys", observe: (*modelLeader).keysPass},
	{name: "reboot", observe: (*modelLeader).rebootPass},
	{name: "certificates", observe: (*modelLeader).certificatesPass},
}

func (m *clusterModel) isLoop(source string) bool {
	return slices.ContainsFunc(m.loops, func(l modelLoop) bool { return l.name == source })
}

func newModelLeader(m *clusterModel, n *modelNode) *modelLeader {
	term := &leaderTerm{Control: &Control{cfg: Config{Node: n.id, Now: func() int64 { return m.now }}}}
	l := &modelLeader{m: m, node: n, since: m.now, health: newHealthChecker(term)}
	term.cfg.ListensOnPort = m.observePort
	term.cfg.CheckFrom = l.checkPortFrom

	for _, loop := range m.loops {
		plan := func(v *fsm.State, now int64) []Action { return loop.observe(l, v, now) }
		if loop.plan != nil {
			plan = term.skipSleepers(loop.plan)
		}
		l.plans = append(l.plans, plan)
	}
	return l
}

// runLoop runs one pass of a loop, unless it still waits for the commands of the last one.
func (m *clusterModel) runLoop(i int) {
	name := m.loops[i].name
	if m.leader == nil || slices.ContainsFunc(m.pending, func(p *proposal) bool { return p.source == name && !p.repeated }) {
		return
	}
	m.stats.steps++
	var commands []fsm.Command
	leader, v := m.leader, m.s
	actions := leader.plans[i](v, m.now)
	if name == "standby" {
		m.checkSchedule(actions)
	}
	m.checkSharedFailure(actions)
	for _, a := range actions {
		if m.loops[i].plan == nil || leader.confirmsImages(v, a.Command) {
			m.checkSuccessors(a.Command)
			m.checkUpdatePlan(a.Command)
			commands = append(commands, a.Command)
		}
	}
	m.propose(name, commands...)
}

func (l *modelLeader) readinessPass(v *fsm.State, _ int64) []Action {
	seen := map[checkKey]checkState{}
	for _, c := range slices.AppendSeq(checksInForce(v), trialChecks(v)) {
		err := l.m.probe(l.node, c.row)
		if !l.getsAnswer(l.m.node(c.row.Node)) {
			err = errors.New("the node does not respond")
		}
		state := l.readiness[checkKeyOf(c.row, c.check)]
		if err == nil || !v.PausedSince(c.row, l.m.now) {
			state.record(err)
		}
		seen[checkKeyOf(c.row, c.check)] = state
	}
	l.readiness = seen
	return append(planReadiness(v, seen), planTrials(v, seen)...)
}

// getsAnswer reports whether a request to a node's API returns in time.
func (l *modelLeader) getsAnswer(n *modelNode) bool {
	return l.node.reaches(n) && (!n.slow || n == l.node || l.m.now/slowPassInterval%2 == 0)
}

func (l *modelLeader) drainPass(v *fsm.State, now int64) []Action {
	if !anyRowStopping(v) {
		return nil
	}
	reports := map[string]Report{}
	for _, n := range v.Nodes {
		if node := l.m.node(n.ID); !isDown(n.Status) && l.getsAnswer(node) {
			reports[n.ID] = Report{Serving: node.view.Applied, Loads: node.requestsInFlight()}
		}
	}
	return planDrain(v, reports, now)
}

// jobsPass gives each node a wall clock that is a little off.
func (l *modelLeader) jobsPass(v *fsm.State, now int64) []Action {
	return planJobs(v, now, time.UnixMilli(now+int64(slices.Index(l.m.nodes, l.node)-1)*2000))
}

func (l *modelLeader) restoresPass(v *fsm.State, now int64) []Action {
	at := time.UnixMilli(now)
	l.lostOwners = trackLostOwners(v, l.lostOwners, at)
	return planRestores(v, now, func(o lostOwner) time.Duration { return at.Sub(l.lostOwners[o]) })
}

// gossipStatus is what gossip reports about a node, and for how long it has.
func (l *modelLeader) gossipStatus(n *modelNode) (string, time.Duration) {
	const suspected, declaredDead = 2 * time.Second, 5 * time.Second
	switch silent := time.Duration(l.m.now-n.changedAt) * time.Millisecond; {
	case n == l.node || l.node.reaches(n) && l.getsAnswer(n):
		return "alive", silent
	case l.node.reaches(n):
		return "suspect", suspectAfter
	case silent >= declaredDead:
		return "dead", silent - declaredDead
	default:
		l.m.busy = true
		return "suspect", silent - suspected
	}
}

func (l *modelLeader) nodesPass(v *fsm.State, now int64) []Action {
	observations, health := map[string]nodeObservation{}, map[string]memberHealth{}
	for _, n := range l.m.nodes {
		o := nodeObservation{APIResponds: l.getsAnswer(n)}
		o.Gossip, o.For = l.gossipStatus(n)
		observations[n.id] = o
		if record, _ := v.Node(n.id); n == l.node || o.APIResponds && nodeRunning(record) {
			health[n.id] = memberHealth{Healthy: true, For: time.Duration(now-max(l.since, n.changedAt)) * time.Millisecond, Applied: n.view.Applied}
		}
	}
	if plan := planNodes(v, l.node.id, observations); len(plan) > 0 {
		return plan
	}
	changes := planVoters(v, l.m.voters, health, Config{Node: l.node.id, Stable: defaultStableTime, Now: func() int64 { return now }})
	if len(changes) == 0 {
		return nil
	}
	return l.changeMembership(v, changes[0])
}

func (l *modelLeader) changeMembership(v *fsm.State, c membershipChange) []Action {
	m := l.m
	m.busy = true
	others := slices.DeleteFunc(slices.Clone(m.voters), func(voter Voter) bool { return voter.ID == c.node })
	switch c.kind {
	case addNonvoter, addVoter:
		m.voters = append(others, Voter{ID: c.node, Addr: c.addr, Voter: c.kind == addVoter})
	case removeMember:
		m.voters = others
	case transferLeadership:
		m.endTerm()
		m.elect(m.node(c.node))
	case markLeft:
		m.checkLastCopies(m.node(c.node))
		n, _ := v.Node(c.node)
		return []Action{{fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: fsm.NodeLeft, Reason: c.reason}, c.reason}}
	}
	return nil
}

func (l *modelLeader) keysPass(v *fsm.State, now int64) []Action {
	keys := Keys{Now: now, TrustIndexes: map[string]uint64{}, NewKey: func() (fsm.GossipKey, error) {
		return fsm.GossipKey{ID: l.m.unique("gossip"), Key: []byte{1}}, nil
	}}
	for _, n := range l.m.nodes {
		if l.getsAnswer(n) {
			keys.TrustIndexes[n.id] = n.view.Trust.Index
		}
	}
	if c, _, _ := keys.Plan(v); c != nil {
		return []Action{{c, "key rotation"}}
	}
	return nil
}

func (l *modelLeader) observeReboot(v *fsm.State) RebootObservation {
	seen := RebootObservation{BootIDs: map[string]string{}, UnhealthyVoters: map[string]string{}, Impairments: map[string]string{}}
	for _, n := range v.Nodes {
		if node := l.m.node(n.ID); l.getsAnswer(node) {
			seen.BootIDs[n.ID] = node.bootID
		}
		if n.Status == fsm.NodeDead {
			seen.Impairments["node:"+n.ID] = n.ID + " is dead"
		}
	}
	for _, voter := range l.m.voters {
		if voter.Voter {
			if seen.Voters = append(seen.Voters, voter.ID); seen.BootIDs[voter.ID] == "" {
				seen.UnhealthyVoters[voter.ID] = "does not respond"
			}
		}
	}
	return seen
}

func (l *modelLeader) rebootPass(v *fsm.State, now int64) []Action {
	if !v.Reboot.Active() {
		return nil
	}
	return planReboot(v, l.observeReboot(v), now)
}

// certificatesPass has an ACME server that issues every certificate at once.
func (l *modelLeader) certificatesPass(v *fsm.State, now int64) []Action {
	orders, plan, _ := planCertificates(v, now)
	for _, name := range orders {
		pair := fsm.KeyPair{Chain: []byte(name), Key: "sealed", Issuer: "model", From: now, Until: now + (90 * 24 * time.Hour).Milliseconds()}
		plan = append(plan, Action{Command: beginOrderCommand(v, name, now)}, Action{Command: fsm.EndOrder{Name: name, Pair: pair}})
	}
	return plan
}
