package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/data/backup"
	"orch/fsm"
	"orch/fsm/appspec"
)

// restoreRequestTimeout is added to --timeout, because planning a restore may read the repository.
const restoreRequestTimeout = 90 * time.Second

// stallCheckInterval is the time between two looks at the status during a restore.
const stallCheckInterval = time.Minute

// resumeWait limits the wait for each service after a restore.
const resumeWait = 2 * time.Minute

// restoreResult is what `volume restore` prints as JSON.
type restoreResult struct {
	api.RestorePlan
	Done bool `json:"done"`
}

func (a Commands) volumeRestoreCommand() *cobra.Command {
	var req api.RestoreRequest
	var yes, cancel, stdout bool
	var wait time.Duration
	var paths []string
	var to string

	cmd := &cobra.Command{
		Use: "restore NAME", Short: "Restore a volume from its standby copy or from a backup", Args: cobra.ExactArgs(1),
		Long: `Restore a volume from its standby copy, or from the newest backup if there is no usable copy. The
command first says how old the data are and what they replace. They are written to a new directory
while the services run. Then the services stop, and start on the restored data. If anything fails
before that, nothing has changed. The replaced data are kept for a day, and those of a node that is
down until you delete them.

The volume does not have to exist: a new cluster can restore from the repository of an old one after
'orchctl backup init'. The output of backup.dump cannot replace a volume: use --stdout or --as.

With --path and --to, the command only copies files or directories to this machine, and changes
nothing in the cluster. Each is written as DIRECTORY/NAME, which must not exist.`,
		Example: `  orchctl volume restore uploads
  orchctl volume restore uploads --from 4f1c09ab --as uploads-tuesday
  orchctl volume restore db --from cp-4711
  orchctl volume restore uploads --path 2026/logo.png --to recovered
  orchctl volume restore db --stdout | orchctl exec db psql`,
	}

	cmd.Flags().StringVar(&req.From, "from", "",
		"Restore the backup or checkpoint with this `ID` from 'orchctl volume backups', or \"standby\"")
	cmd.Flags().StringVar(&req.As, "as", "", "Restore into a new volume with this `name`, and leave the volume as it is")
	cmd.Flags().StringVar(&req.Node, "node", "", "Restore to this node (default: the volume's node if it is up)")
	cmd.Flags().BoolVar(&stdout, "stdout", false, "Write the saved output of backup.dump to standard output")
	cmd.Flags().StringArrayVar(&paths, "path", nil, "Copy only the file or directory at this `path`, relative to the top of the volume (repeatable)")
	cmd.Flags().StringVar(&to, "to", "", "Write the files of --path into this `directory` on this machine")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "Cancel the restore that is in progress")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt before replacing data")
	await.AddFlag(cmd, &wait, 6*time.Hour, "the restored volume is ready")
	cmd.MarkFlagsMutuallyExclusive("cancel", "stdout", "as")
	cmd.MarkFlagsMutuallyExclusive("cancel", "stdout", "node")
	cmd.MarkFlagsMutuallyExclusive("cancel", "from")
	cmd.MarkFlagsRequiredTogether("path", "to")

	for _, other := range []string{"cancel", "stdout", "as", "node"} {
		cmd.MarkFlagsMutuallyExclusive("path", other)
	}

	replacesVolume := func() bool { return !cancel && !stdout && len(paths) == 0 && req.As == "" }
	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true, Destroys: replacesVolume, Flag: "as"}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			switch {
			case cancel:
				return a.cancelVolumeRestore(ctx, c, args[0])
			case stdout:
				return a.writeDump(cmd.Context(), c, args[0], req.From)
			case cmd.Flags().Changed("path"):
				return a.restoreFiles(cmd, c, args[0], req.From, paths, to)
			}
			return a.restoreVolume(cmd, c, args[0], req, yes, wait)
		})
	})
}

func (a invocation) restoreVolume(
	cmd *cobra.Command, c *api.Client, name string, req api.RestoreRequest, yes bool, wait time.Duration,
) error {
	hasEmptyAs := cmd.Flags().Changed("as") && req.As == ""
	hasEmptyFrom := cmd.Flags().Changed("from") && req.From == ""
	if hasEmptyAs || hasEmptyFrom {
		// A script's unset variable must not replace the volume, or choose other data.
		return errors.New("--as and --from must not be empty: give a value, or omit the flag")
	}

	send := func(req api.RestoreRequest) (api.RestorePlan, error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout+restoreRequestTimeout)
		defer cancel()
		return c.RestoreVolume(ctx, name, req)
	}

	dry := req
	dry.Dry = true

	shown, err := send(dry)
	if err != nil {
		return err
	}

	a.describeRestore(shown)
	a.warnOfNewerDamage(cmd.Context(), c, req.From, shown.Volumes[0].From)

	target := cmp.Or(req.As, name)
	if err := a.Confirm(cmd, yes || len(shown.Replaces)+len(shown.Pauses) == 0, fmt.Sprintf("Replace the data of %s?", target)); err != nil {
		return err
	}

	// Naming the source keeps a backup that is stored meanwhile from changing the plan.
	req.From, req.Confirmed = cmp.Or(shown.Volumes[0].From.Backup, api.FromStandby), &shown

	plan, err := send(req)
	if err != nil && !errors.As(err, new(*api.Error)) {
		return fmt.Errorf("%w; the restore of %s may have begun, and then continues: see 'orchctl status'", err, target)
	} else if err != nil {
		return err
	}

	if wait == 0 {
		return a.PrintResult(restoreResult{plan, false}, "volume %s is being restored on %s; watch it with 'orchctl status'", target, plan.Node)
	}
	if err := a.waitForVolumeRestore(cmd, c, plan, wait); err != nil {
		return fmt.Errorf("restore volume %s: %w", target, err)
	}

	return a.PrintResult(restoreResult{plan, true}, "volume %s was restored and is ready on %s", target, plan.Node)
}

// warnOfNewerDamage warns if the cluster chose the newest backup although a snapshot cannot be read,
// which may be a newer one.
func (a invocation) warnOfNewerDamage(ctx context.Context, c *api.Client, requested string, chosen fsm.RestoreSource) {
	if requested != "" || chosen.Backup == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout+restoreRequestTimeout)
	defer cancel()
	list, _ := c.VolumeBackups(ctx, chosen.Key) // the restore itself reports an unreachable repository
	backup.Warn(a.Stderr, chosen.Key, list.Warning)
}

func describeSource(from fsm.RestoreSource, now int64) string {
	return fmt.Sprintf("%s, which is %s old (%s)", from.Describe(), appspec.FormatDuration(from.Age(now)), cli.FormatTime(time.UnixMilli(from.At)))
}

func (a invocation) describeRestore(plan api.RestorePlan) {
	for _, v := range plan.Volumes {
		fmt.Fprintf(a.Stderr, "This restores volume %s on %s from %s.\n", v.Key, plan.Node, describeSource(v.From, plan.Now))
		if v.From.Dump {
			fmt.Fprintf(a.Stderr, "That is a dump: the volume will have the one file %q.\n", fsm.DumpFile)
		}
	}

	for _, v := range plan.Replaces {
		kept := "for a day"
		if v.NodeDown {
			kept = "until you delete them"
		}
		fmt.Fprintf(a.Stderr, "It replaces the data of %s on %s. They are kept %s, in .previous in that node's volume directory.\n", v.Name, v.Node, kept)
	}

	if len(plan.Pauses) > 0 {
		fmt.Fprintf(a.Stderr, "Services that restart: %s.\n", strings.Join(plan.Pauses, ", "))
	}

	for _, warning := range plan.Warnings {
		fmt.Fprintln(a.Stderr, "warning:", warning)
	}
}

// waitForVolumeRestore waits until a restore has ended, its node has put the data in place, and the
// services are back.
func (a invocation) waitForVolumeRestore(
	cmd *cobra.Command, c *api.Client, plan api.RestorePlan, wait time.Duration,
) error {
	deadline := time.Now().Add(wait)
	var damage string
	progress := func(list []fsm.VolumeRestore) (string, error) {
		i := slices.IndexFunc(list, func(r fsm.VolumeRestore) bool { return r.Request == plan.Request })
		switch {
		case i < 0:
			return "the node does not list the restore", nil
		case list[i].Phase == fsm.RestoreFailed:
			if len(list[i].Damage) > fsm.MaxReason/2 { // the reason may have no room for all files
				fmt.Fprintln(a.Stderr, "warning:", list[i].Damage)
			}
			return "", errors.New(list[i].Reason + "; no data were replaced")
		case list[i].Phase == fsm.RestoreDone:
			damage = list[i].Damage
			return "", nil
		}

		return list[i].Progress(), nil
	}

	err := await.PollUntil(cmd.Context(), a.Session, c, deadline, wait, a.restoresWithStalls(plan), progress)
	if err != nil {
		return err
	}

	fetch := func(c *api.Client, ctx context.Context) ([]api.VolumeInfo, error) {
		return c.Volumes(ctx, cli.WithoutSizes)
	}

	listed := map[string]bool{}
	volumeProgress := func(list []api.VolumeInfo) (string, error) {
		return checkRestored(plan, list, listed)
	}

	err = await.PollUntil(cmd.Context(), a.Session, c, deadline, wait, fetch, volumeProgress)
	if err == nil {
		err = a.waitForRestoredServices(cmd.Context(), c, plan, deadline)
	}

	if damage != "" {
		return errors.Join(err, fmt.Errorf("the data were restored, but %s; "+
			"get good files from a backup of the original volume, with --from ID --path PATH --to DIRECTORY", damage))
	}

	return err
}

// adviseOnDamage adds what to do if a download has failed because the standby copy is damaged.
func adviseOnDamage(err error) error {
	if !errors.Is(err, api.ErrDamagedCopy) {
		return err
	}
	return fmt.Errorf("%w; choose a backup with --from ID, or restore into a new volume with --as NEW", err)
}

// waitForRestoredServices only warns of an unhealthy service. It may need the restore of another volume,
// which a script must get to.
func (a invocation) waitForRestoredServices(
	ctx context.Context, c *api.Client, plan api.RestorePlan, deadline time.Time,
) error {
	for _, name := range plan.Pauses {
		limit := min(resumeWait, time.Until(deadline).Round(time.Second))
		err := await.Resumed(ctx, a.Session, c, name, plan.Node, limit)
		if ctx.Err() != nil {
			return errors.New("the wait was interrupted; the data were restored, and the cluster starts the services")
		}
		if err != nil {
			fmt.Fprintf(a.Stderr, "warning: the data were restored, but service %s is not healthy: %v\n", name, err)
		}
	}
	return nil
}

// checkRestored returns what the volumes of a finished restore wait for. listed has the keys that an
// earlier list had.
func checkRestored(plan api.RestorePlan, list []api.VolumeInfo, listed map[string]bool) (pending string, err error) {
	for _, restored := range plan.Volumes {
		v, _ := await.FindVolume(list, restored.Key)
		switch {
		case !v.Recorded && listed[restored.Key]:
			return "", fmt.Errorf("%s was removed meanwhile", restored.Key)
		case v.Epoch <= restored.Epoch:
			pending = "the node does not list the restored volume yet"
		case v.Status == api.VolumeMissing:
			return "", fmt.Errorf("%s could not put the data in place: see the log of its orchd", v.Node)
		case v.Status == api.VolumeNodeDown:
			return "", fmt.Errorf("%s has the restored data, and went down: start it, or restore again with --node", v.Node)
		case v.Status != api.VolumeReady && v.Status != api.VolumeMoving:
			pending = v.Message
		}
		listed[restored.Key] = v.Recorded
	}
	return pending, nil
}

// restoresWithStalls returns a fetch for poll, which also prints it when status reports the restore as stalled.
func (a invocation) restoresWithStalls(
	plan api.RestorePlan) func(*api.Client, context.Context) ([]fsm.VolumeRestore, error) {
	checkedAt := time.Now()
	return func(c *api.Client, ctx context.Context) ([]fsm.VolumeRestore, error) {
		list, err := c.Restores(ctx)
		if err == nil && time.Since(checkedAt) >= stallCheckInterval {
			checkedAt = time.Now()
			status, _ := c.Status(ctx) // the next check tries again
			for _, i := range status.Impaired {
				if i.What == "restore" && slices.Contains(strings.Split(i.Subject, ", "), plan.Volumes[0].Key) {
					fmt.Fprintf(a.Stderr, "warning: %s; %s\n", i.Reason, i.Meaning)
				}
			}
		}
		return list, err
	}
}

func (a invocation) cancelVolumeRestore(ctx context.Context, c *api.Client, name string) error {
	cancelled, err := c.CancelRestore(ctx, name)
	if err != nil {
		return err
	}
	if cancelled.Automatic {
		fmt.Fprintln(a.Stderr, "warning: the leader will try again, unless you remove if_lost: restore from the spec")
	}
	return a.PrintResult(cancelled, "the restore of %s was cancelled; no data were replaced", strings.Join(cancelled.Keys(), ", "))
}

// WriteDump is 'orchctl volume restore NAME --from ID --stdout', for another command that reads the dump.
func WriteDump(ctx context.Context, session cli.Session, c *api.Client, name, from string, w io.Writer) error {
	session.Stdout = w
	return invocation{selection.Invocation{Session: &session}}.writeDump(ctx, c, name, from)
}

func (a invocation) writeDump(ctx context.Context, c *api.Client, name, from string) error {
	if cli.IsTerminal(a.Stdout) {
		return fmt.Errorf("standard output is a terminal: redirect it, as in 'orchctl volume restore %s --stdout > %[1]s.dump'", name)
	}

	planning, cancel := context.WithTimeout(ctx, a.Timeout+restoreRequestTimeout)
	defer cancel()

	plan, err := c.PlanDump(planning, name, from)
	if err != nil {
		return err
	}

	source := a.announceSource(ctx, c, "Writing the dump in", from, plan)
	out := &countingWriter{w: a.Stdout}
	defer out.report(a.Session, "reading the dump")()

	err = c.DownloadDump(ctx, name, cmp.Or(source.Backup, api.FromStandby), out)
	if err == nil {
		err = disk.SyncOutput(a.Stdout)
	}
	if err != nil && out.written.Load() > 0 {
		return fmt.Errorf("the dump is incomplete, do not use it: %w", err)
	}

	return adviseOnDamage(err)
}

// announceSource says what a download is about to read, and returns that source.
func (a invocation) announceSource(
	ctx context.Context, c *api.Client, action, requested string, plan api.RestorePlan,
) fsm.RestoreSource {
	source := plan.Volumes[0].From
	fmt.Fprintf(a.Stderr, "%s %s.\n", action, describeSource(source, plan.Now))
	for _, warning := range plan.Warnings {
		fmt.Fprintln(a.Stderr, "warning:", warning)
	}
	a.warnOfNewerDamage(ctx, c, requested, source)
	return source
}
