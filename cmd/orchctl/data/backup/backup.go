// Package backup has the commands that manage the backup repository, make and list backups, open one, and
// restore a cluster from them. Package volume restores a single volume.
package backup

import (
	"time"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// repositoryWait replaces the default of --timeout. The nodes give up on a repository sooner,
// and say why.
const repositoryWait = 5 * time.Minute

// Backup returns 'orchctl backup'.
func (a Commands) Backup() *cobra.Command {
	return cli.ParentCommand("backup", "Back up the cluster to a repository, and restore it (init, now, status, open, restore)",
		a.backupInitCommand(), a.backupNowCommand(), a.backupStatusCommand(), a.backupOpenCommand(),
		a.backupRestoreCommand())
}
