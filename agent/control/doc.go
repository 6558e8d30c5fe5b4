// Package control implements the leader's control loops. They check the health of every container,
// restart, scale, schedule and drain containers, and maintain the node list and the Raft
// configuration.
//
// A leadership term is one function call: it waits for a barrier, starts the loops, and returns
// when all of them have returned. A leader keeps no memory across terms, so anything that must
// survive one is stored in the replicated state. Planning is separate from execution: plans are
// pure functions of a view, observations and the time, and the loops propose what the plans return.
// Correctness relies on a full pass at every interval. Notifications only start a pass early.
//
// The package owns no cluster state and never calls a container engine. It acts only by proposing
// commands and by changing the Raft configuration.
//
// Read these files first:
//
//  1. term.go runs a term, and lists its loops. action.go proposes the actions of a plan.
//  2. health_checker.go checks every container. Package agent/control/health classifies each result
//     (classify.go), derives a state (policy.go) and looks up what follows (table.go). health_plan.go
//     proposes that: a change of the rotation, or a restart.
//  3. scale_plan.go decides how many replicas each service needs.
//  4. container_plan.go places, replaces and drains rows to reach that number on the newest build.
//     placement.go picks their nodes and ports.
//  5. container_drain.go stops a draining row when every live node has released it, or at its deadline.
//  6. rollout_plan.go marks a revision as good, or rolls it back.
//  7. node_reconciler.go and node_plan.go maintain the node list and the Raft configuration.
//
// Each other plan_*.go plans one feature; task_plan.go is a short example. pending*.go tell users what
// the leader will do next, and what it is waiting for.
package control
