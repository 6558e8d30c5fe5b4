package selection

import (
	"context"

	"orch/agent/api"
)

// ReadDependencies does nothing, because Choose has read them.
func (p *Project) ReadDependencies(context.Context, *api.Client) error { return nil }
