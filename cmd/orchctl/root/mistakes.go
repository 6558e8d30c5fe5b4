package root

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/cmd/orchctl/cli"
)

// leaderWords are guesses for a command that shows the leader. By their spelling, cobra would suggest 'leave'.
var leaderWords = []string{"leader", "leaders", "lead", "master"}

// explainUnknownCommand replaces the error of an execution if the command does not exist and cobra's suggestion
// would mislead.
func explainUnknownCommand(root *cobra.Command, args []string, err error) error {
	if _, _, unknown := root.Find(args); unknown == nil {
		return err
	}

	root.FParseErrWhitelist.UnknownFlags = true
	_ = root.ParseFlags(args) // it only separates the flags from the command
	if word := root.Flags().Arg(0); slices.Contains(leaderWords, word) {
		return fmt.Errorf(`unknown command %q for "orchctl": 'orchctl node ls' shows the leader`, word)
	}

	return err
}

// explainFlagError adds the usage line, and an example if a duration is missing.
func explainFlagError(cmd *cobra.Command, err error) error {
	missing, ok := errors.AsType[*pflag.ValueRequiredError](err)
	if ok && missing.GetFlag().Value.Type() == "duration" {
		err = fmt.Errorf("--%s needs a duration, such as '--%[1]s 5m'", missing.GetFlag().Name)
	}
	return cli.WithUsage(cmd, err)
}
