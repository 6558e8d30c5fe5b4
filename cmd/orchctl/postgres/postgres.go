// Package postgres implements 'orchctl postgres', which runs PostgreSQL on three nodes as the ordinary services db and
// etcd; see docs/postgres.md. The programs in image/ do the work on the databases. Secrets exist only in memory, in
// streams and, encrypted, in the cluster. They are never passed as arguments.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

// The names are those of the cluster, whatever the current directory or $ORCH_PROJECT says.
const (
	ownProject     = "postgres"
	dbService      = "db"
	etcdService    = "etcd"
	archiveService = "postgres-archive"
	archiveVolume  = "postgres-archive"
	dbAlias        = "orch-postgres"
	allDumps       = "postgres-databases" // the volume whose backups have all databases
	appDumps       = "postgres-data"      // the members' volume, whose backups have only app
)

const (
	readyWait     = 15 * time.Minute
	updateWait    = time.Hour
	primaryWait   = time.Minute
	retryInterval = 2 * time.Second
)

// commands makes the subcommands.
type commands struct {
	*cli.Session
}

// Command returns 'orchctl postgres'.
func Command(session *cli.Session) *cobra.Command {
	c := &commands{Session: session}
	return cli.ParentCommand("postgres", "Run a replicated PostgreSQL, and manage its databases",
		c.startCommand(), c.updateCommand(), c.statusCommand(), c.createCommand(), c.listCommand(), c.urlCommand(),
		c.passwordCommand(), c.dropCommand(), c.actsSpecCommand(), c.psqlCommand(), c.patronictlCommand(),
		c.backupCommand(), c.archiveCommand(), c.restoreCommand(), c.recoverCommand())

}

// installation is the cluster's PostgreSQL, as one command sees it.
type installation struct {
	*commands
	cmd    *cobra.Command
	ctx    context.Context
	client *api.Client
	// progress gets the plans and the other text that is not the result.
	progress io.Writer

	overview api.Overview
	specs    map[string]appspec.Spec // of those of its three services that exist
	primary  int                     // the number of the container, once findPrimary has run
	image    string                  // the image for new and updated services, once it is chosen
}

// need is what a command cannot work without. Each includes those before it.
type need int

const (
	needCluster  need = iota
	needServices      // db and etcd
	needPrimary       // with the program databases
)

// run returns the RunE of a command that checks nothing before it connects.
func (c *commands) run(n need, f func(*installation) error) cli.RunFunc {
	return func(cmd *cobra.Command, _ []string) error { return c.open(cmd, n, f) }
}

// open connects, and calls f with the services that exist.
func (c *commands) open(cmd *cobra.Command, n need, f func(*installation) error) (err error) {
	p := &installation{commands: c, cmd: cmd, ctx: cmd.Context(), progress: c.Stdout}
	if c.Output == "json" {
		p.progress = c.Stderr
	}
	if p.client, err = c.Connect(p.ctx); err != nil {
		return err
	}
	defer func() { p.client.Close() }()

	err = p.findServices()
	if err == nil && n >= needServices && (!p.exists(dbService) || !p.exists(etcdService)) {
		err = errors.New("the database is not set up; run 'orchctl postgres start'")
	}
	if err == nil && n >= needPrimary {
		err = p.findPrimary()
	}
	if err == nil {
		err = f(p)
	}

	return cli.ExplainInterrupt(p.ctx, err,
		"interrupted: the current step may still finish, but the cluster does not take the command's later steps")
}

// request makes one request, within --timeout.
func request[T any](p *installation, f func(*api.Client, context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(p.ctx, p.Timeout)
	defer cancel()
	return f(p.client, ctx)
}

// requestWith is request for a method with an argument.
func requestWith[A, T any](p *installation, f func(*api.Client, context.Context, A) (T, error), arg A) (T, error) {
	return request(p, func(c *api.Client, ctx context.Context) (T, error) { return f(c, ctx, arg) })
}

// change is request for a change to a service.
func (p *installation) change(f func(*api.Client, context.Context, string) error, service string) error {
	ctx, cancel := context.WithTimeout(p.ctx, p.Timeout)
	defer cancel()
	return f(p.client, ctx, service)
}

// findServices fails unless the cluster responds, because a missing service gets new passwords.
func (p *installation) findServices() (err error) {
	if p.overview, err = request(p, (*api.Client).Overview); err != nil {
		return fmt.Errorf("cannot list the services: %w", err)
	}
	if p.overview.Projects != "" {
		return fmt.Errorf("the database belongs to the whole cluster, and user %s is limited to projects; "+
			"ask an admin to run '%s'", p.overview.User, p.cmd.CommandPath())
	}

	p.specs = map[string]appspec.Spec{}
	for _, name := range []string{dbService, etcdService, archiveService} {
		settings, exists := p.overview.Services[name]
		isRemovedOrForeign := settings.Removing || settings.Project != ownProject
		if !exists || (name == archiveService && isRemovedOrForeign) {
			continue
		}

		spec, err := request(p, func(c *api.Client, ctx context.Context) (appspec.Spec, error) {
			return c.Spec(ctx, name, 0)
		})
		if err != nil {
			return fmt.Errorf("read the spec of %s: %w", name, err)
		}
		if name != archiveService && (spec.Project != ownProject || spec.SecretEnv["TLS_KEY"] == "") {
			return foreignServiceError(name)
		}
		p.specs[name] = spec
	}

	return nil
}

func foreignServiceError(name string) error {
	return fmt.Errorf("the service %s exists, but this command did not create it; remove or rename it first", name)
}

func (p *installation) exists(service string) bool {
	_, exists := p.specs[service]
	return exists
}

// hasAllDumps is false for an installation from before there were several databases.
func (p *installation) hasAllDumps() bool {
	_, found := p.specs[dbService].Volume(allDumps)
	return found
}

var errOnlyApp = errors.New("this installation has only the database app; first run 'orchctl postgres update'")

func isPrimary(row api.Row) bool { return row.Service == dbService && row.Ready != nil && *row.Ready }

// findPrimary waits out a failover.
func (p *installation) findPrimary() error {
	if !p.hasAllDumps() {
		return errOnlyApp
	}
	if err := p.retry("db has no primary", primaryWait, func() error {
		rows, err := request(p, (*api.Client).PS)
		for _, row := range rows {
			if isPrimary(row) {
				p.primary = row.Number
				return nil
			}
		}
		return cmp.Or(err, errors.New("see 'orchctl ps db'"))
	}); err != nil {
		return err
	}

	if _, err := p.output(p.onPrimary("test", "-d", "/databases")); err != nil {
		return fmt.Errorf("the primary db/%d does not respond, or is not updated yet; see 'orchctl ps db': %w",
			p.primary, err)
	}

	return nil
}

// requireCurrentImage refuses a feature that came with the program archive, if the primary lacks that.
func (p *installation) requireCurrentImage(feature string) error {
	_, err := p.output(p.onPrimary("test", "-x", "/usr/bin/archive"))
	if errors.As(err, new(programError)) {
		return fmt.Errorf("the image of db is too old for %s; first run 'orchctl postgres update'", feature)
	}
	return err
}

// retry repeats attempt until it succeeds. problem says what is wrong until then.
func (p *installation) retry(problem string, limit time.Duration, attempt func() error) error {
	progress := await.NewProgress(p.Session)
	for deadline := time.Now().Add(limit); ; progress.Show(problem) {
		err := attempt()
		switch {
		case err == nil || errors.Is(err, api.ErrForbidden):
			return err
		case time.Now().After(deadline):
			return fmt.Errorf("%s after %s: %w", problem, appspec.FormatDuration(limit), err)
		case await.Sleep(p.ctx, retryInterval) != nil:
			return fmt.Errorf("%s: %w", problem, err)
		case errors.Is(err, api.ErrUnreachable):
			p.client = p.Reconnect(p.ctx, p.client)
		}
	}
}

// apply applies specs, and reads the services again. It does not wait for a stopped service, which changes when it
// starts.
func (p *installation) apply(wait time.Duration, specs ...appspec.Spec) error {
	if p.overview.Services[specs[0].Name].Stopped {
		wait = 0
	}
	if err := apply.Specs(p.ctx, *p.progressSession(), p.client, specs, apply.Options{Wait: wait}); err != nil {
		return err
	}
	return p.findServices()
}

// progressSession is for the steps of other commands, whose result is only progress here.
func (p *installation) progressSession() *cli.Session {
	session := *p.Session
	session.Stdout, session.Output = p.progress, "table"
	return &session
}

// applyQuietly is apply for a change whose plan would mean little to the user.
func (p *installation) applyQuietly(wait time.Duration, specs ...appspec.Spec) error {
	defer func(progress io.Writer) { p.progress = progress }(p.progress)
	p.progress = io.Discard
	return p.apply(wait, specs...)
}

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
