// Package signpost is the former name of package failover.
//
// Deprecated: Use orch/agent/failover.
package signpost

import "orch/agent/failover"

// Deprecated: Use [failover.Cluster].
type Cluster = failover.Cluster

// Deprecated: Use [failover.Config].
type Config = failover.Config

// Deprecated: Use [failover.Updater].
type Keeper = failover.Updater

// Deprecated: Use [failover.New].
func New(cfg failover.Config, c failover.Cluster, target failover.Target) *failover.Updater {
	return failover.New(cfg, c, target)
}

// Deprecated: Use [failover.Node].
type Node = failover.Node

// Deprecated: Use [failover.Target].
type Post = failover.Target

// Deprecated: Use [failover.ProbeAddress].
func PublicPort(addr string, proxyAddr string) string { return failover.ProbeAddress(addr, proxyAddr) }
