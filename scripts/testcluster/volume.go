package testcluster

import "context"

// Volume is the part of an entry of `orchctl volume ls -o json` that tests read.
type Volume struct {
	Name     string   `json:"name"`
	Scope    string   `json:"scope"`
	Node     string   `json:"node"`
	Users    []string `json:"users"`
	Status   string   `json:"status"`
	Message  string   `json:"message"`
	Recorded bool     `json:"recorded"`
	Epoch    uint64   `json:"epoch"`
	Move     struct {
		To    string `json:"to"`
		Phase string `json:"phase"`
	} `json:"move"`
	Failure struct {
		Reason string `json:"reason"`
	} `json:"failure"`
}

// Volumes lists the volumes as this node knows them, without measuring their sizes.
func (n *Node) Volumes(ctx context.Context) ([]Volume, error) {
	var volumes []Volume
	err := n.get(ctx, "/v1/volumes", &volumes)
	return volumes, err
}
