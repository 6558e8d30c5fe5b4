// Package service has the commands that show, scale, stop, restart and remove services, change their
// variables, and list events. Package apply creates and updates them, and package deployment rolls them back.
package service

import (
	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Service offers the service commands under the names that Docker users expect.
func (a Commands) Service() *cobra.Command {
	return cli.ParentCommand("service", "Manage services (ls, rm)",
		cli.AsSubcommand(a.List(), "service", "ls", "list"),
		cli.AsSubcommand(a.Delete(), "service", "rm", "remove", "delete"))
}
