// Package nodehealth finds the nodes that are alive but cannot do all their work.
//
// Each node's Monitor lists the faults that it sees: in its engine and its kernel's forwarding, in an exchange with
// every other node (links.go), and in its connections to their containers (dials.go). Diagnose turns the faults of
// all nodes into findings, each of which names one node. Status and notifications show those, and the leader's
// Marker records them in the state, for the plans. Nothing is written while nothing changes.
package nodehealth
