// Package access has the commands that decide who may use the cluster, and that manage its
// certificate authority, its keys and its join token.
package access

import (
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
)

// Commands creates the commands of this package.
type Commands struct {
	*cli.Session
	Connector *connection.Connector
}
