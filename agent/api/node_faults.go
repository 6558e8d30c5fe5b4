package api

import "time"

// The values of Impairment.What for a node that half works.
const (
	NetworkImpairment     = "network"
	EngineImpairment      = "engine"
	DockerRulesImpairment = "docker rules"
)

// NodeFault is something that a node has seen to be wrong with itself, or on the way to another node.
type NodeFault struct {
	Kind FaultKind     `json:"kind"`
	Peer string        `json:"peer,omitempty"` // the node that it cannot reach
	For  time.Duration `json:"for_ns"`
}

// FaultKind says what a NodeFault is. A reader ignores the kinds that it does not know.
type FaultKind string

// The kinds of NodeFault. The last three have a Peer.
const (
	FaultEngine       FaultKind = "engine"
	FaultStops        FaultKind = "stops"
	FaultDockerRules  FaultKind = "docker-rules"
	FaultForwarding   FaultKind = "forwarding"
	FaultNoConnection FaultKind = "no-connection"
	FaultLargePackets FaultKind = "large-packets"
	FaultContainers   FaultKind = "containers"
)
