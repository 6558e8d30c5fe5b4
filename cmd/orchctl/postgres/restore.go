package postgres

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/data/volume"
	"orch/fsm/appspec"
)

func (c *commands) backupCommand() *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use: "backup --every DURATION", Short: "Set how often all databases are dumped", Args: cobra.NoArgs,
		Example: "  orchctl postgres backup --every 1h",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if every <= 0 {
				return errors.New("backup: expected --every DURATION, such as 1h")
			}

			return c.open(cmd, needServices, func(p *installation) error {
				all, found := p.specs[dbService].Volume(allDumps)
				if !found {
					return errOnlyApp
				} else if all.Backup == nil {
					return errors.New("the volume postgres-databases has no backup in the spec of db; add one")
				}

				unchanged := all.Backup.Every == appspec.Duration(every)
				all.Backup.Every = appspec.Duration(every)
				if err := p.applyQuietly(0, p.specs[dbService]); err != nil {
					return err
				}

				return c.PrintState(unchanged, map[string]any{"every": all.Backup.Every},
					"All databases are dumped every %s.", appspec.FormatDuration(every))
			})
		},
	}

	cmd.Flags().DurationVar(&every, "every", 0, "Time between two dumps, such as 1h")
	return cmd
}

// postgresZoneRE matches the zones that PostgreSQL and date print, and RFC 3339 lacks: +00, and UTC.
var postgresZoneRE = regexp.MustCompile(`(:\d\d(?:\.\d+)?) ?(?:([+-]\d\d):?(\d\d)?|UTC)$`)

// parseTime reads --at, and returns it as the image's programs take it.
func parseTime(text string, now time.Time) (string, error) {
	plain := strings.TrimSpace(text)
	if m := postgresZoneRE.FindStringSubmatch(plain); m != nil {
		plain = strings.TrimSuffix(plain, m[0]) + m[1] + cmp.Or(m[2], "+00") + ":" + cmp.Or(m[3], "00")
	}
	t, err := cli.ParseTime(plain, now)
	if err != nil || t.IsZero() {
		return "", fmt.Errorf("--at %.80q: expected a time such as 2026-03-01T14:30:00Z or '2026-03-01 14:30', "+
			"or an age such as 10m", text)
	}
	return formatTime(t), nil
}

// formatTime has the precision of PostgreSQL.
func formatTime(t time.Time) string {
	return t.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
}

// refuseEmptyFlags keeps an unset variable in a script from choosing the default.
func refuseEmptyFlags(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
			return fmt.Errorf("--%s is empty: give it a value, or omit it", name)
		}
	}
	return nil
}

// restoreOptions are the arguments of restore.
type restoreOptions struct {
	database, from, at, as string
	file                   *os.File
	yes                    bool
}

func (c *commands) restoreCommand() *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use: "restore --database NAME [--from ID | --at TIME | FILE]", Args: cobra.MaximumNArgs(1),
		Short: "Return one database to a dump or to an earlier time",
		Long: `Replace one database with its newest dump, with the dump --from, with its state --at a time, or
with a FILE in pg_dump's custom format. A FILE alone replaces the database app.

The current database is kept under another name, and only once the whole dump has loaded.
With --as, it stays in use, and the restored one gets that name.

--at needs 'orchctl postgres archive on'. A time without a zone is that of this machine.`,
		Example: `  orchctl postgres restore --database shop --at 10m
  orchctl postgres restore --database shop --at '2026-03-01 14:30:00+00' --as shop_before
  orchctl postgres restore --database shop --from 4f1c09ab`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch err = refuseEmptyFlags(cmd, "database", "from", "at", "as"); {
			case err != nil:
			case o.database == "" && (len(args) == 0 || o.as != ""), len(args) > 0 && o.from+o.at != "":
				err = errors.New("restore: expected FILE, or --database NAME [--from ID | --at TIME | FILE]")
			case o.at != "":
				o.at, err = parseTime(o.at, time.Now())
			case len(args) > 0:
				if o.file, err = os.Open(args[0]); err != nil {
					return fmt.Errorf("cannot read %s: %w", args[0], errors.Unwrap(err))
				}
				defer o.file.Close()
			}
			if err != nil {
				return err
			} else if o.database == "" {
				return c.open(cmd, needServices, o.restoreApp)
			}

			return c.open(cmd, needPrimary, o.restore)
		},
	}

	f := cmd.Flags()
	f.StringVar(&o.database, "database", "", "Restore the database `NAME`")
	f.StringVar(&o.from, "from", "", "Load the dump with this `ID` from 'orchctl volume backups postgres-databases'")
	f.StringVar(&o.at, "at", "", "Load what was committed by this `TIME`, such as 2026-03-01T14:30:00Z or 10m")
	f.StringVar(&o.as, "as", "", "Load it under this new `NAME`, and leave the database as it is")
	f.BoolVarP(&o.yes, "yes", "y", false, "Do not prompt for confirmation in a terminal")
	cmd.MarkFlagsMutuallyExclusive("from", "at")
	return cmd
}

// confirm asks only in a terminal, because no data is lost.
func (o *restoreOptions) confirm(p *installation) error {
	return p.Confirm(p.cmd, o.yes || o.as != "" || !cli.StdinIsTerminal(p.cmd),
		"Replace the database "+o.database+"? The current one is kept under another name.")
}

// restoreApp also works in an installation that has only app.
func (o *restoreOptions) restoreApp(p *installation) error {
	o.database = "app"
	if err := o.confirm(p); err != nil {
		return err
	}
	restore := inService(dbService, "member", "restore")
	done := await.StepWithOutput(p.Session, "the primary is restoring the dump")
	restoreErr := p.stream(p.ctx, "restore app", restore, o.file, p.progress)
	done()
	if restoreErr != nil {
		return restoreErr
	}
	return o.report(p)
}

func (o *restoreOptions) restore(p *installation) (err error) {
	if o.at+o.as != "" {
		if err := p.requireCurrentImage("--at and --as"); err != nil {
			return err
		}
	}

	source := p.dumpOf(allDumps, o.from)
	if o.file != nil {
		source = func(ctx context.Context, w io.Writer) error {
			defer context.AfterFunc(ctx, func() { o.file.Close() })() // it may be a pipe that stays silent
			_, err := io.Copy(w, o.file)
			return err
		}
	} else if o.at != "" {
		if o.at, err = p.findTime(o.at, ""); err != nil {
			return err
		}
		fmt.Fprintf(p.progress, "Restoring %s as it was at %s.\n", o.database, o.at)
		source = p.replay(o.at, o.database)
	}

	args := []string{"restore", o.database, o.from + o.at}
	if o.as != "" {
		args = append(args, o.as)
	}

	if err := o.confirm(p); err != nil {
		return err
	}

	if err := p.load(source, args...); err != nil && p.ctx.Err() != nil {
		return errors.New("interrupted; a database is replaced whole or not at all, and 'orchctl postgres ls' shows which")
	} else if err != nil {
		return err
	}

	return o.report(p)
}

func (o *restoreOptions) report(p *installation) error {
	result := map[string]string{"database": o.database, "restored": cmp.Or(o.as, o.database), "at": o.at}
	if o.as != "" {
		return p.PrintResult(result, "To look at it, run: orchctl postgres psql --database %s", o.as)
	}
	attached, _, _ := p.attached() // only for the advice
	return p.PrintResult(result, "If this undoes a migration, roll its code back first, or a restart runs it again.\n"+
		"Restart the services that use it, with: orchctl restart %s",
		cmp.Or(strings.Join(attached[o.database], " "), "SERVICE"))
}

// dumpSource writes a dump.
type dumpSource func(context.Context, io.Writer) error

func (p *installation) dumpOf(name, id string) dumpSource {
	return func(ctx context.Context, w io.Writer) error {
		return volume.WriteDump(ctx, *p.Session, p.client, name, id, w)
	}
}

// findTime returns the time that the archive restores for at, which may be latest, or says which times it has.
func (p *installation) findTime(at string, image imageFlag) (string, error) {
	if err := p.openArchive(image); err != nil {
		return "", err
	}
	return p.output(p.inArchive("find", at))
}

// replay has a container of its own, so that it cannot disturb the receiver.
func (p *installation) replay(args ...string) dumpSource {
	r := inNewContainer(archiveService, append([]string{"archive", "replay"}, args...)...)
	return func(ctx context.Context, w io.Writer) error { return p.stream(ctx, "replay the archive", r, nil, w) }
}

// load passes a dump to the program databases, which notices if it is incomplete. The error is that of the side that
// has failed first.
func (p *installation) load(source dumpSource, args ...string) error {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()

	r, w := io.Pipe()
	defer r.Close()

	written := make(chan error, 1)
	go func() {
		written <- source(ctx, w)
		w.Close()
	}()

	// The program keeps other commands waiting, so it starts only once there is something to load.
	dump := bufio.NewReader(r)
	if _, err := dump.Peek(1); err != nil {
		return cmp.Or(<-written, errors.New("the dump is empty"))
	}

	// cat reads the rest, so that the source does not end with an error.
	command := append([]string{"sh", "-c", `databases "$@" && cat >/dev/null`, "sh"}, args...)
	reported := await.StepWithOutput(p.Session, "the primary is loading the dump")
	err := p.stream(ctx, "load the dump", p.onPrimary(command...), dump, p.progress)
	reported()
	select {
	case sourceErr := <-written:
		return cmp.Or(sourceErr, err)
	default:
		cancel()
		r.Close()
		<-written
		return err
	}
}

// backupsOf may take long, because it reads the repository.
func (p *installation) backupsOf(name string) (api.VolumeBackups, error) {
	ctx, cancel := context.WithTimeout(p.ctx, max(p.Timeout, 5*time.Minute))
	defer cancel()
	list, err := p.client.VolumeBackups(ctx, name)
	if err == nil && list.Error != "" {
		err = errors.New(list.Error)
	}
	if err != nil {
		return list, fmt.Errorf("cannot list the backups of %s: %w", name, err)
	}
	return list, nil
}
