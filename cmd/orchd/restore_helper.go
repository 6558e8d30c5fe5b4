package main

import (
	"os"

	"github.com/spf13/cobra"

	"orch/agent/storage/restic"
)

// restoreHelperCommand is what orchd-restore@.service runs, with orchd's connection as standard input.
func restoreHelperCommand() *cobra.Command {
	return &cobra.Command{
		Use: "restore-helper", Short: "Restore one backup for orchd", Args: cobra.NoArgs, Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return restic.ServeHelper(cmd.Context(), os.Stdin)
		},
	}
}
