package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// firstBaseWait is long, because the first base backup copies all databases.
const firstBaseWait = 6 * time.Hour

// archiveStatus is what `archive status` prints.
type archiveStatus struct {
	Ranges []struct {
		System string    `json:"system"`
		From   time.Time `json:"from"`
		Until  time.Time `json:"until"`
	} `json:"ranges"`
	Bytes   int64  `json:"bytes"`
	Problem string `json:"problem"`
	Current bool   `json:"current"`
}

func (c *commands) archiveCommand() *cobra.Command {
	var wait time.Duration
	on := &cobra.Command{
		Use: "on", Short: "Archive every change, so that a database can be restored to any time", Args: cobra.NoArgs,
		Long: `Add the service postgres-archive, which stores base backups and every change in its volume, and
wait for its first base backup. 'orchctl postgres status' shows the times that can be restored.`,
		Example: "  orchctl postgres archive on",
		RunE:    c.run(needPrimary, func(p *installation) error { return p.turnArchiveOn(wait) }),
	}
	await.AddFlag(on, &wait, firstBaseWait, "the present can be restored")
	off := &cobra.Command{
		Use: "off", Short: "Stop archiving, and keep what was archived", Args: cobra.NoArgs,
		Example: "  orchctl postgres archive off",
		RunE:    c.run(needPrimary, (*installation).turnArchiveOff),
	}
	cmd := cli.ParentCommand("archive", "Turn point-in-time recovery on or off", on, off)
	cmd.Args, cmd.RunE = cobra.NoArgs, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

// isArchiving is false for a service that only serves what its volume has.
func (p *installation) isArchiving() bool {
	return p.specs[archiveService].SecretEnv[replicationPassword] != ""
}

// inArchive runs the program archive in the service's container, or in a new one if none runs.
func (p *installation) inArchive(args ...string) api.ExecRequest {
	r := inService(archiveService, append([]string{"archive"}, args...)...)
	r.Own = !slices.ContainsFunc(p.overview.Containers, func(row api.Row) bool {
		return row.Service == archiveService && row.Status && row.Phase == fsm.Running
	})
	return r
}

func (p *installation) turnArchiveOn(wait time.Duration) error {
	before := p.overview.Services
	if err := p.requireCurrentImage("the archive"); err != nil {
		return err
	}
	if err := inOrder(p.connectArchive, func() error { return p.startService(archiveService) }); err != nil {
		return err
	}

	unchanged := !before[archiveService].Stopped &&
		before[archiveService].Revision == p.overview.Services[archiveService].Revision
	if list, err := p.backupsOf(archiveVolume); err == nil && list.Repository == "" {
		fmt.Fprintln(p.Stderr, "warning: the cluster has no backup repository, so the archive is lost with its "+
			"machines; run 'orchctl backup init REPOSITORY'")
	}

	if wait == 0 {
		return p.PrintState(unchanged, map[string]string{"archive": "starting"},
			"The archive is starting or running; watch it with 'orchctl postgres status'.")
	}

	var status archiveStatus
	progress := await.NewProgress(p.Session)
	if err := p.retry("the archive is not current", wait, func() error {
		err := p.outputJSON(inService(archiveService, "archive", "status"), &status)
		if err == nil && !status.Current {
			err = errors.New(cmp.Or(status.Problem, "the first base backup is not complete"))
		}
		if err != nil {
			progress.Show(err.Error())
		}
		return err
	}); err != nil {
		return err
	}

	return p.PrintState(unchanged, map[string]string{"archive": "on"},
		"The archive is on. Any time since %s can be restored.", formatTime(status.Ranges[len(status.Ranges)-1].From))
}

// archiveSpec returns the spec of the service, or that of a new one.
func (p *installation) archiveSpec(image string) (appspec.Spec, error) {
	if p.exists(archiveService) {
		return p.specs[archiveService], nil
	}
	if other, exists := p.overview.Services[archiveService]; exists && other.Project != ownProject {
		return appspec.Spec{}, foreignServiceError(archiveService)
	}
	projects, err := request(p, (*api.Client).Projects)
	if slices.ContainsFunc(projects, func(i api.ProjectInfo) bool { return i.Name == ownProject && i.Isolated }) {
		err = errors.New("the project postgres is isolated, so a new service in it cannot be called postgres-archive")
	}
	return builtInSpec("archive", image), err
}

// connectArchive gives the archive what it needs from db. It changes nothing if it is repeated.
func (p *installation) connectArchive() error {
	spec, err := p.archiveSpec(p.specs[dbService].Image)
	if err != nil {
		return err
	}
	password, err := p.output(inService(dbService, "printenv", replicationPassword))
	if err != nil {
		return fmt.Errorf("read the replication password of db: %w", err)
	}
	if spec.SecretEnv == nil {
		spec.SecretEnv = map[string]string{}
	}
	spec.SecretEnv[replicationPassword] = password
	if err := p.applyQuietly(readyWait, spec); err != nil {
		return err
	}
	// Only now, because a slot that nobody advances wastes the members' disks.
	return p.setSlotAndHint("on", archiveHint, "", scriptHint, dumpHint)
}

// reconnectArchive is for a new db, which has another password, and for a new etcd, which lacks the slot.
func (p *installation) reconnectArchive() error {
	if !p.isArchiving() {
		return nil
	}
	return p.connectArchive()
}

// setSlotAndHint turns the archive's slot on or off, and then gives db the restore_hint that goes with that.
func (p *installation) setSlotAndHint(state, hint string, oldHints ...string) error {
	// 'member slot on' queries the local PostgreSQL, which may be down on a standby.
	if _, err := p.output(p.onPrimary("member", "slot", state)); err != nil {
		return fmt.Errorf("turn the archive's replication slot %s: %w", state, err)
	}
	if db := p.specs[dbService]; replaceHint(db, hint, oldHints...) {
		return p.applyQuietly(0, db)
	}
	return nil
}

func (p *installation) turnArchiveOff() error {
	if err := p.requireCurrentImage("the archive"); err != nil {
		return err
	}

	existed := p.exists(archiveService)
	if existed {
		if err := p.change((*api.Client).Delete, archiveService); err != nil {
			return err
		}
	}

	// PostgreSQL cannot drop a slot that is in use.
	pending := func(o api.Overview) (string, error) {
		if o.Services[archiveService].Removing {
			return "the service postgres-archive is stopping", nil
		}
		return "", nil
	}
	if err := await.Poll(p.ctx, p.Session, p.client, readyWait, (*api.Client).Overview, pending); err != nil {
		return err
	}

	if err := p.setSlotAndHint("off", dumpHint, archiveHint); err != nil {
		return err
	}

	text := "The archive is off."
	if existed {
		text += " Its volume and its backups stay, and can still be restored from; " +
			"'orchctl volume rm postgres-archive' deletes the volume."
	}

	return p.PrintState(!existed, map[string]string{"archive": "off"}, "%s", text)
}

// openArchive makes sure that there is a service that can read the archive's volume.
func (p *installation) openArchive(image imageFlag) error {
	if p.exists(archiveService) && image != "" {
		return p.updateServices(image, archiveService)
	} else if p.exists(archiveService) {
		return nil
	}

	volumes, err := requestWith(p, (*api.Client).Volumes, false)
	if err != nil {
		return err
	}
	if _, found := await.FindVolume(volumes, archiveVolume); !found {
		return errors.New("--at needs an archive, which 'orchctl postgres archive on' starts. Omit it to load a dump, " +
			"or if the repository has an archive, run 'orchctl volume restore postgres-archive' first")
	}

	if image == "" {
		p.image = cmp.Or(p.specs[dbService].Image, p.specs[etcdService].Image)
	}

	if err := p.chooseImage(image); err != nil {
		return err
	}

	spec, err := p.archiveSpec(p.image)
	if err != nil {
		return err
	}

	fmt.Fprintln(p.Stderr, "Creating the service postgres-archive to read its volume. It archives nothing until "+
		"'orchctl postgres archive on', and 'orchctl postgres archive off' removes it.")
	return p.applyQuietly(readyWait, spec)
}
