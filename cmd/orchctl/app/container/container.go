// Package container has the commands that list containers, read their logs, run programs in them
// and forward ports to them.
package container

import (
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }
