package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/selection"
)

// projectRule says how a command uses the chosen project. The command itself only sees the cluster's
// names, and finds the project in app.project.
type projectRule struct {
	// args is how many leading arguments are names, and flag is a flag whose value is one.
	args int
	flag string
	// volumes is set if the names are those of volumes rather than services.
	volumes bool
	// whole is set if the command means the whole project when it gets no name.
	whole bool
	// changes is set if it may change something, and so prints its project.
	changes bool
	// passesOutput is set if its output is that of a container's program.
	passesOutput bool
	// removed is set if a name may be that of a service which the project no longer has.
	removed bool
}

const allArgs = 1 << 30

// projectRules has every command that takes or lists services or volumes.
var projectRules = map[string]projectRule{
	"ls": {}, "service ls": {}, "volume ls": {}, "backup status": {}, "backup now": {},

	"get":      {args: allArgs},
	"events":   {args: 1, removed: true},
	"describe": {args: 1},
	"history":  {args: 1},
	"ps":       {args: 1},
	"stats":    {args: 1},
	"job ls":   {args: 1},
	"job logs": {args: 1},
	"logs":     {args: allArgs, whole: true, removed: true},

	"exec":       {args: 1, changes: true, passesOutput: true},
	"run":        {args: 1, changes: true, passesOutput: true},
	"forward":    {args: 1, changes: true},
	"scale":      {args: 1, changes: true},
	"job run":    {args: 1, changes: true},
	"rollback":   {args: allArgs, changes: true},
	"delete":     {args: allArgs, changes: true},
	"service rm": {args: allArgs, changes: true},
	"stop":       {args: allArgs, changes: true, whole: true},
	"start":      {args: allArgs, changes: true, whole: true},
	"restart":    {args: allArgs, changes: true, whole: true},
	"down":       {changes: true, whole: true},
	"chaos":      {flag: "service", changes: true},

	"volume backups": {args: 1, volumes: true},
	"volume export":  {args: 1, volumes: true},
	"volume backup":  {args: 1, volumes: true, changes: true},
	"volume verify":  {args: 1, volumes: true, changes: true},
	"volume import":  {args: 1, volumes: true, changes: true},
	"volume move":    {args: 1, volumes: true, changes: true},
	"volume rm":      {args: 1, volumes: true, changes: true},
	"volume restore": {args: 1, volumes: true, changes: true, flag: "as"},
}

// applyProjectRules wraps cmd and its subcommands according to projectRules.
func (a *app) applyProjectRules(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		a.applyProjectRules(sub)
	}
	rule, ok := projectRules[strings.TrimPrefix(cmd.CommandPath(), "orchctl ")]
	if !ok {
		return
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if name, given := a.ExplicitProject(); name == "" && !rule.needsProject(cmd, args, given) {
			return run(cmd, args)
		}
		if a.connectErr = a.chooseProject(cmd.Context()); a.connectErr != nil {
			if cmd.Context().Err() != nil {
				return errors.New("interrupted; nothing was done")
			}
			return cmp.Or(run(cmd, args), a.connectErr) // it reports invalid arguments first, and cannot connect
		}
		defer a.chosenWith.Close()
		args, err := a.translateNames(cmd, rule, args)
		if err != nil {
			return err
		}
		return run(cmd, args)
	}
	if complete := cmd.ValidArgsFunction; complete != nil {
		cmd.ValidArgsFunction = a.completeInProject(rule, complete)
	}
}

// needsProject reports whether a command that was given no project's name has to look for one. A
// list does not: the node filters it for a scoped user.
func (r projectRule) needsProject(cmd *cobra.Command, args []string, clusterNames bool) bool {
	return r.whole && len(args) == 0 || !clusterNames && (r.args > 0 && len(args) > 0 || cmd.Flags().Changed(r.flag))
}

// chooseProject sets a.project, and keeps the connection for the command, because a new one may be a
// login over ssh.
func (a *app) chooseProject(ctx context.Context) error {
	c, err := a.client(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if a.project, err = selection.Choose(ctx, &a.Session, c); err != nil {
		c.Close()
		return err
	}
	a.chosenWith, a.spare = c, c
	return nil
}

// translateNames returns the arguments with the cluster's names, and translates the rule's flag.
func (a *app) translateNames(cmd *cobra.Command, rule projectRule, args []string) (_ []string, err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()
	// A script that captures both streams together would take a notice for a part of the result.
	quiet := (rule.passesOutput || a.Output == "json") && isOnePipe(a.Stdout, a.Stderr)
	inside := a.project.Strict
	translate := func(arg string) string {
		t, suffix, nameErr := a.resolveName(ctx, rule, arg)
		if nameErr != nil && rule.removed && a.project.Exists {
			a.absentService = errors.Join(a.absentService, nameErr)
			return arg
		}
		if t.Warning != "" && (!quiet || t.InCopy) {
			fmt.Fprintln(a.Stderr, "warning:", t.Warning)
		}
		inside, err = inside || t.Inside, errors.Join(err, nameErr)
		return t.Name + suffix
	}
	var out []string
	for i, arg := range args {
		if i >= rule.args {
			out = append(out, arg)
		} else if name := translate(arg); !slices.Contains(out, name) { // a name and its alias are one service
			out = append(out, name)
		}
	}
	if flag := cmd.Flags().Lookup(rule.flag); flag != nil && flag.Value.String() != "" {
		flag.Value.Set(translate(flag.Value.String())) // a string flag accepts every value
	}
	if rule.whole && len(args) == 0 {
		inside, err = true, cli.WithUsage(cmd, a.project.Require())
		if err == nil && rule.changes {
			err = a.project.ReadDependencies(ctx, a.chosenWith)
		}
	}
	if err == nil && inside && rule.changes && !quiet {
		fmt.Fprintf(a.Stderr, "project %s (%s)\n", a.project.Name, a.project.Origin)
	}
	return out, err
}

// resolveName resolves the name in SERVICE/NUMBER, SERVICE/JOB or VOLUME.REPLICA, and returns the rest.
func (a *app) resolveName(ctx context.Context, rule projectRule, arg string) (t selection.Target, suffix string, err error) {
	name, _, _ := strings.Cut(arg, "/")
	if !rule.volumes {
		t, err = a.project.Service(name)
		return t, arg[len(name):], err
	}
	if short, isReplica := strings.CutSuffix(strings.TrimRight(name, "0123456789"), "."); isReplica {
		name = short
	}
	t, err = a.project.Volume(ctx, a.chosenWith, name)
	return t, arg[len(name):], err
}

// isOnePipe reports whether both streams go to the same place, and that is not a terminal.
func isOnePipe(stdout, stderr io.Writer) bool {
	out, isFile := stdout.(*os.File)
	errOut, bothFiles := stderr.(*os.File)
	if !isFile || !bothFiles {
		return stdout == stderr
	}
	first, err := out.Stat()
	second, secondErr := errOut.Stat()
	return err == nil && secondErr == nil && os.SameFile(first, second) && !cli.IsTerminal(out)
}

// completeInProject makes a completion offer the names of the project's file.
func (a *app) completeInProject(rule projectRule, complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= rule.args {
			return complete(cmd, args, prefix)
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), cli.CompleteTimeout)
		defer cancel()
		if a.chooseProject(ctx) != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		names, directive := complete(cmd, nil, prefix)
		return slices.DeleteFunc(a.project.Complete(names, rule.volumes), func(name string) bool {
			return !strings.HasPrefix(name, prefix) || slices.Contains(args, name)
		}), directive
	}
}

// stagesOf returns the services that a command works on, in groups: those that were named, or else the
// whole project with dependencies first. With a verb, it asks before it takes a whole project that only
// the directory chose, because a script's empty variable must not stop everything.
func (a *app) stagesOf(cmd *cobra.Command, named []string, verb string) ([][]string, error) {
	if len(named) > 0 || a.connectErr != nil {
		return [][]string{named}, a.connectErr
	}
	stages := a.project.Stages()
	if len(stages) == 0 {
		return nil, fmt.Errorf("project %s has no services: create them with 'orchctl apply'", a.project.Name)
	}
	yes, _ := cmd.Flags().GetBool("yes")
	return stages, a.Confirm(cmd, yes || verb == "" || a.project.Strict,
		fmt.Sprintf("%s all services of project %s (%s)?", verb, a.project.Name, strings.Join(slices.Concat(stages...), ", ")))
}

// forEachService calls f for each service, even after an error. With several, errors name theirs.
func (a *app) forEachService(cmd *cobra.Command, services []string, f func(ctx context.Context, c *api.Client, name string) error) error {
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) (errs error) {
		for _, name := range services {
			ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
			err := f(ctx, c, name)
			if cancel(); err != nil && len(services) > 1 && !strings.HasPrefix(err.Error(), "service "+name) {
				err = fmt.Errorf("service %s: %w", name, err)
			}
			errs = errors.Join(errs, err)
		}
		return errs
	})
}
