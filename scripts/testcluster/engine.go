package testcluster

import (
	"context"

	"orch/scripts/local"
)

// Engine is a Docker Engine for a single node.
type Engine = local.Engine

// StartEngine is local.StartEngine for the kind of engine that the environment selects.
func StartEngine(ctx context.Context, dir string, net, n int) (*Engine, error) {
	return local.StartEngine(ctx, local.SelectedEngine(), dir, net, n)
}
