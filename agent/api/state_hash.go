package api

// StateHash is a keyed hash of a node's state after one log entry. Only those of one version can be compared.
type StateHash struct {
	Version string `json:"version"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	Hash    string `json:"hash"`
}

// MemberList is a hash of the Raft members that a node knows. They were the members at every committed entry from
// First to Last. It is zero while they are changing, and for a node of 1.0.0.
type MemberList struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Hash  string `json:"hash"`
}
