// Package cluster has the commands for the cluster as a whole: its status, an upgrade, the recovery
// from a loss of quorum, and WireGuard. Those for one node are in package node.
package cluster

import "orch/cmd/orchctl/cli"

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }
