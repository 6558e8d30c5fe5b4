package main

import (
	"os"

	"github.com/spf13/cobra"

	"orch/agent/storage/volumecopy"
)

// volumeHelperCommand is what orchd-volumes@.service runs, with orchd's connection as standard input.
func volumeHelperCommand() *cobra.Command {
	return &cobra.Command{
		Use: "volume-helper", Short: "Write the files of one volume for orchd", Args: cobra.NoArgs, Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return volumecopy.ServeHelper(cmd.Context(), os.Stdin)
		},
	}
}
