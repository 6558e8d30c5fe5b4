package testcluster

import (
	"context"
	"fmt"

	"orch/fsm"
)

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

// BackupProgress is the part of a result of `orchctl volume backup -o json` that tests read.
type BackupProgress struct {
	Copy    fsm.StandbyCopy `json:"copy"`
	Backup  string          `json:"backup"`
	Pending string          `json:"pending"`
	Error   string          `json:"error"`
}

// BackupProgress describes the backup of a volume that follows the standby copy with the ID after.
func (n *Node) BackupProgress(ctx context.Context, volume string, after uint64) (BackupProgress, error) {
	var list [1]BackupProgress
	err := n.get(ctx, fmt.Sprintf("/v1/volumes/%s/backup?after=%d", volume, after), &list)
	return list[0], err
}

// Restores lists the current and recent restores as this node knows them.
func (n *Node) Restores(ctx context.Context) (restores []fsm.VolumeRestore, err error) {
	err = n.get(ctx, "/v1/restores", &restores)
	return restores, err
}
