package testcluster

import (
	"context"

	"orch/scripts/testkit/testutil"
)

// Engine is a Docker Engine for a single node.
type Engine = testutil.Engine

// StartEngine is testutil.StartEngine for the kind of engine that the environment selects.
func StartEngine(ctx context.Context, dir string) (*Engine, error) {
	return testutil.StartEngine(ctx, testutil.SelectedEngine(), dir)
}
