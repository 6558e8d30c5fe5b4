package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// restartWait is how long recover watches the services that are still starting.
const restartWait = 2 * time.Minute

// recovery is one run of recover.
type recovery struct {
	*installation
	from, at  string
	imageFlag imageFlag
	source    dumpSource
	dumpID    string // what the databases are marked with: the ID of the backup, or the time
}

func (c *commands) recoverCommand() *cobra.Command {
	var r recovery
	cmd := &cobra.Command{
		Use: "recover [--from ID | --at TIME|latest]", Args: cobra.NoArgs,
		Short: "After the loss of all members, make new ones and load all databases",
		Long: `After the loss of all members, make new ones, load all roles and databases, and restart the
failing services that may call db. A database that has data is never replaced. If the command
is interrupted or fails, repeat it.

Without flags, it loads the newest dump of the lost members. --at uses the archive instead.`,
		Example: "  orchctl postgres recover --at latest\n  orchctl postgres recover --from 4f1c09ab",
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := refuseEmptyFlags(cmd, "from", "at")
			if r.at != "" && r.at != "latest" {
				r.at, err = parseTime(r.at, time.Now())
			}
			if err != nil {
				return err
			}

			return c.open(cmd, needCluster, func(p *installation) error {
				r.installation = p
				return inOrder(r.chooseSource, r.startMembers, r.waitForMembers, r.findPrimary, r.loadAll)
			})
		},
	}

	f := cmd.Flags()
	f.StringVar(&r.from, "from", "", "Load the dump with this `ID` from 'orchctl volume backups postgres-databases'")
	f.StringVar(&r.at, "at", "", "Load what was committed by this `TIME`, or with latest all that the archive has")
	r.imageFlag.addTo(cmd)
	cmd.MarkFlagsMutuallyExclusive("from", "at")
	return cmd
}

func (r *recovery) chooseSource() error {
	if r.at != "" {
		return r.chooseTime()
	}
	dumps, err := r.listDumps()
	if err != nil {
		return err
	}
	chosen, err := chooseDump(dumps, r.from)
	r.mentionArchive(chosen.Time) // also if no dump was found
	if err != nil {
		return err
	}
	fmt.Fprintf(r.progress, "Recovering from the backup %s of %s.\n", chosen.ID, chosen.volume)
	r.source = r.dumpOf(chosen.volume, chosen.ID)
	r.from = chosen.ID
	r.dumpID = chosen.ID
	return nil
}

func (r *recovery) chooseTime() (err error) {
	if r.dumpID, err = r.findTime(r.at, r.imageFlag); err != nil {
		return err
	}
	if r.at == "latest" {
		dumps, _ := r.listDumps() // the archive needs no repository
		if err := checkArchiveIsNewest(r.dumpID, dumps); err != nil {
			return err
		}
	}
	fmt.Fprintf(r.progress, "Recovering from the archive, to %s.\n", r.dumpID)
	r.source = r.replay(r.dumpID)
	return nil
}

// checkArchiveIsNewest refuses an archive that had stopped before the loss, while the dumps went on. One that works
// reaches the repository within minutes.
func checkArchiveIsNewest(until string, dumps []dump) error {
	end, err := time.Parse(time.RFC3339, until)
	if newest, _ := chooseDump(dumps, ""); newest.Time.Sub(end) > 5*time.Minute {
		return fmt.Errorf("the archive ends at %s, but there is a dump of %s; "+
			"choose with '--from %.8s' or '--at %[1]s'",
			until, formatTime(newest.Time.Truncate(time.Second)), newest.ID)
	}
	return err
}

func (r *recovery) listDumps() (dumps []dump, err error) {
	for _, name := range []string{allDumps, appDumps} { // before the first update, only app was dumped
		list, err := r.backupsOf(name)
		if err != nil {
			return nil, err
		}
		for _, b := range list.Backups {
			dumps = append(dumps, dump{name, b})
		}
	}
	return dumps, nil
}

type dump struct {
	volume string
	api.BackupInfo
}

// chooseDump returns the dump whose ID begins with from. Without from, it takes only the first dump of lost members,
// never one of the new ones.
func chooseDump(dumps []dump, from string) (dump, error) {
	dumps = slices.DeleteFunc(dumps, func(d dump) bool {
		if from == "" {
			return d.Current
		}
		return !strings.HasPrefix(d.ID, from)
	})
	// Without from, several dumps of one cluster leave no doubt: the first is taken.
	isRival := func(d dump) bool { return d.Cluster != dumps[0].Cluster || (from != "" && d.ID != dumps[0].ID) }
	switch {
	case len(dumps) == 0:
		return dump{}, fmt.Errorf("found no dump %s; see 'orchctl backup status' and "+
			"'orchctl volume backups postgres-databases'", cmp.Or(from, "of an earlier cluster"))
	case slices.ContainsFunc(dumps, isRival):
		return dump{}, errors.New("several dumps could be meant; choose one from " +
			"'orchctl volume backups postgres-databases', and pass --from ID")
	}
	return dumps[0], nil
}

// mentionArchive says if the archive has data that the dump lacks. The recovery works without it.
func (r *recovery) mentionArchive(dumped time.Time) {
	var newest time.Time
	command := "'orchctl postgres recover --at latest'"
	if r.exists(archiveService) {
		found, err := r.output(r.inArchive("find", "latest"))
		if err != nil && !errors.As(err, new(programError)) {
			fmt.Fprintf(r.Stderr, "warning: the archive may have newer data, but cannot be read: %v\n", err)
		}
		newest, _ = time.Parse(time.RFC3339, found)
	} else if list, _ := r.backupsOf(archiveVolume); len(list.Backups) > 0 {
		newest = list.Backups[0].Time.Truncate(time.Second)
		if !list.Backups[0].Current {
			command = "'orchctl volume restore postgres-archive', and then " + command
		}
	}

	if newest.After(dumped) {
		fmt.Fprintf(r.Stderr, "warning: the archive has newer data, until %s. To recover that instead, "+
			"press Ctrl-C and run %s.\n", formatTime(newest), command)
	}
}

// startMembers puts a mark into etcd before db starts, so that no application finds an empty database app.
func (r *recovery) startMembers() error {
	ensureRunning := func(service string) error {
		if r.exists(service) {
			return r.startService(service)
		}
		return r.createServices(r.imageFlag, service)
	}

	lacksDumpVolume := r.exists(dbService) && !r.hasAllDumps()
	if r.imageFlag != "" || lacksDumpVolume {
		if err := r.updateServices(r.imageFlag, etcdService, dbService, archiveService); err != nil {
			return err
		}
	}

	if err := ensureRunning(etcdService); err != nil {
		return err
	}
	if err := r.retry("etcd is not ready", readyWait, func() error {
		_, err := r.output(inService(etcdService, "etcdctl",
			"--endpoints=https://etcd-1.etcd.orch:2379,https://etcd-2.etcd.orch:2379",
			"put", "/orch/recovery", "unfinished"))
		return err
	}); err != nil {
		return err
	}

	return ensureRunning(dbService)
}

// loadAll goes on after a database that fails, because the others are in use from then on.
func (r *recovery) loadAll() error {
	loadErr := r.load(r.source, "recover", r.dumpID)
	var err error
	if r.connectToApp() == nil {
		_, err = r.output(inService(dbService, "member", "recovery", "del"))
	}

	err = errors.Join(err, r.resumeArchive(), r.restartCallers())
	if loadErr != nil {
		again := "--from " + r.from
		if r.at != "" {
			again = "--at " + r.dumpID
		}
		return errors.Join(loadErr, err, errors.New("not all databases are recovered; "+
			"when the cause is fixed, run: orchctl postgres recover "+again))
	}

	r.dumpSoon(allDumps)
	r.dumpSoon(appDumps)
	if err != nil {
		return fmt.Errorf("all databases are loaded, but repeat the command, because a later step failed: %w", err)
	}
	if r.at != "" {
		return r.PrintResult(map[string]string{"at": r.dumpID}, "All databases are recovered, as of %s.", r.dumpID)
	}

	return r.PrintResult(map[string]string{"from": r.from}, "All databases of the backup are recovered.")
}

func (r *recovery) resumeArchive() error {
	if !r.isArchiving() {
		return nil
	}
	return inOrder(r.connectArchive, func() error { return r.startService(archiveService) })
}

// restartCallers restarts each caller that has failed, once. One that is still starting may yet fail.
func (r *recovery) restartCallers() error {
	const why = "the databases were recovered"
	restarted := map[string]bool{dbService: true, etcdService: true, archiveService: true}
	restart := func(c *api.Client, ctx context.Context, name string) error {
		deployment := fsm.DeploymentRequest{ID: rand.Text(), Command: fsm.CommandRestart, Why: why}
		return c.Restart(api.WithDeployment(ctx, deployment), name, why)
	}

	progress := await.NewProgress(r.Session)
	for deadline := time.Now().Add(restartWait); ; progress.Show("the services that use the database are restarting") {
		callers, err := r.callers()
		if err != nil {
			return err
		}

		pending := false
		for _, s := range callers {
			failed := s.State == api.StateFailed || s.State == api.StateCrashing || s.State == api.StateUnhealthy
			if s.State == api.StateUpdating {
				pending = true
			}

			if failed && !restarted[s.Name] {
				restarted[s.Name], pending = true, true
				fmt.Fprintf(r.progress, "Restarting the service %s.\n", s.Name)
				if err := r.change(restart, s.Name); err != nil {
					fmt.Fprintf(r.Stderr, "warning: the service %s was not restarted: %v\n", s.Name, err)
				}
			}
		}

		if pending && time.Now().Before(deadline) && await.Sleep(r.ctx, retryInterval) == nil {
			continue
		}

		for _, s := range callers {
			if s.State != api.StateHealthy && s.State != api.StateCompleted && s.State != api.StateSleeping {
				fmt.Fprintf(r.progress, "The service %s is %s; see 'orchctl ls'.\n", s.Name, s.State)
			}
		}

		return context.Cause(r.ctx) // after Ctrl-C, some may still need their restart
	}
}

// callers returns the services that may call db.
func (p *installation) callers() ([]api.ServiceStatus, error) {
	if err := p.findServices(); err != nil {
		return nil, err
	}
	projects, err := request(p, (*api.Client).Projects)
	var rules fsm.State
	for _, i := range projects {
		rules.Projects = append(rules.Projects, fsm.Project{Name: i.Name, Isolated: i.Isolated,
			Settings: i.ProjectSettings, Preview: fsm.Preview{Parent: i.PreviewOf, Rehearsal: i.Rehearsal}})
	}
	slices.SortFunc(rules.Projects, func(a, b fsm.Project) int { return strings.Compare(a.Name, b.Name) })
	db, services := p.specs[dbService], slices.Clone(p.overview.Status.Services)
	mayNotCall := func(s api.ServiceStatus) bool { return !rules.MayCall(fsm.Caller{Project: s.Project}, &db) }
	return slices.DeleteFunc(services, mayNotCall), err
}
