package dev

import (
	"errors"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
)

// Command returns a command that explains that a development cluster needs Linux.
func Command(*cli.Session) *cobra.Command {
	return &cobra.Command{
		Use: "dev", Short: "Run a local development cluster (needs Linux)", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("'orchctl dev' needs Linux: run it in a Linux virtual machine, or install a cluster with 'orchctl setup USER@HOST'")
		},
	}
}
