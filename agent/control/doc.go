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
//  2. health_checker.go checks every container, with package probe for checks over the network. Package health
//     decides what a result means, and health_plan.go proposes that: a change of the rotation, or a restart.
//  3. container_relaunch.go restarts a container that has failed, or moves it to another node.
//  4. scale_plan.go decides how many containers each service needs.
//  5. container_plan.go adds and drains rows to reach that number.
//     placement.go picks their nodes and ports, and container_drain.go stops a row once it is drained.
//  6. rollout_replace.go replaces rows in a rolling update, and rollout_outcome.go marks its revision as good, or
//     rolls it back.
//  7. node_reconciler.go and node_plan.go maintain the node list and the Raft configuration.
//
// A file's name begins with its subject, as in package fsm. SUBJECT_plan.go has the plan of that subject;
// task_plan.go is a short example. pending.go tells users what the leader will do next, and what it is waiting for.
package control
