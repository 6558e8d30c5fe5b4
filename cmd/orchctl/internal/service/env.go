package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/apply"
	"orch/cmd/orchctl/internal/await"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/deployment"
	"orch/cmd/orchctl/internal/selection"
)

// Env returns 'orchctl env'.
func (a Commands) Env() *cobra.Command {
	return cli.ParentCommand("env", "Set, remove and list variables, without a file or a build",
		a.envSet(), a.envUnset(), a.envList())
}

func (a Commands) envSet() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "set [KEY=VALUE | KEY]… [--from FILE]", Short: "Set variables with a rolling update",
		Long: `Set variables in a service's containers, with a rolling update on the images that run.

The values are stored encrypted, and no command shows them. They win over the file, and stay
through every apply and rollback until 'orchctl env unset'. No before command and no one-time
service runs. If the update fails, the earlier values return.

KEY without a value reads it from a prompt or from stdin, which keeps it out of the shell's history.`,
		Example: `  orchctl env set LOG_LEVEL=debug --service web
  orchctl env set STRIPE_KEY --service web,worker
  orchctl env set --from prod.env --all`,
	}
	cmd.Flags().StringVar(&file, "from", "", "Read variables from a `FILE` in the format of .env (- for stdin)")
	return a.bindEnvChange(cmd, func(args []string, req *api.EnvRequest) (err error) {
		req.Set, err = readVariables(cmd, a.Stderr, args, file)
		return err
	})
}

func (a Commands) envUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unset KEY…", Short: "Remove variables that 'env set' has set",
		Long: `Remove variables that 'orchctl env set' has set, with a rolling update. If the file sets such a
variable too, its value applies again.`,
		Example: "  orchctl env unset LOG_LEVEL --service web",
	}
	return a.bindEnvChange(cmd, func(args []string, req *api.EnvRequest) error {
		req.Unset = args
		return cli.WithUsage(cmd, cobra.MinimumNArgs(1)(cmd, args))
	})
}

// EnvFlags choose the services whose variables a command changes, and how long it waits.
type EnvFlags struct {
	named             []string
	all               bool
	wait, lockTimeout time.Duration
}

// Add defines the flags.
func (e *EnvFlags) Add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&e.named, "service", nil, "Services to change, unless the project has only one")
	cmd.Flags().BoolVar(&e.all, "all", false, "Change all services of the project")
	cmd.MarkFlagsMutuallyExclusive("service", "all")
	await.AddFlag(cmd, &e.wait, projectRestartWait, "all containers have been replaced")
	apply.AddLockFlag(cmd, &e.lockTimeout)
}

// Services returns the names in --service, or else those of the project's services.
func (e *EnvFlags) Services(cmd *cobra.Command, a selection.Invocation) ([]string, error) {
	if cmd.Flags().Changed("service") && (len(e.named) == 0 || slices.Contains(e.named, "")) {
		return nil, errors.New("--service: expected the name of a service, got an empty one") // an unset shell variable
	}
	stages, err := a.StagesOf(cmd, e.named, "")
	services := slices.Concat(stages...)
	if err == nil && len(e.named) == 0 && !e.all && len(services) > 1 {
		err = fmt.Errorf("project %s has the services %s: choose with --service NAME, or pass --all",
			a.Project.Name, strings.Join(services, ", "))
	}
	return services, err
}

// Run sends a request under the project's lock, prints the result, and waits for the rollouts.
func (e *EnvFlags) Run(cmd *cobra.Command, session *cli.Session, c *api.Client, request api.EnvRequest) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), session.Timeout)
	defer cancel()
	return (&envChange{session, *e, cmd, request}).run(ctx, c)
}

// envChange is one run of a command that changes variables.
type envChange struct {
	*cli.Session
	EnvFlags
	cmd     *cobra.Command
	request api.EnvRequest
}

// bindEnvChange completes a command whose variables fill adds to the request.
func (a Commands) bindEnvChange(cmd *cobra.Command, fill func([]string, *api.EnvRequest) error) *cobra.Command {
	e := &envChange{cmd: cmd}
	e.Add(cmd)
	cmd.Flags().StringVar(&e.request.Why, "why", "", "Reason to record in the history")
	rule := selection.Rule{Flag: "service", Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) (err error) {
		e.Session = a.Session
		if e.request.Services, err = e.Services(cmd, a.Invocation); err == nil {
			err = fill(args, &e.request)
		}
		if err != nil {
			return err
		}
		return a.WithClient(cmd, e.run)
	})
}

// run holds the locks until the rollouts end, so that an apply does not replace the revisions meanwhile.
func (e *envChange) run(ctx context.Context, c *api.Client) (err error) {
	cluster, err := c.Overview(ctx)
	if err != nil {
		return err
	}
	projects := map[string]bool{}
	for _, name := range e.request.Services {
		if s, exists := cluster.Services[name]; exists {
			projects[s.Project] = true
		}
	}
	names := slices.Sorted(maps.Keys(projects))
	if len(names) > 1 {
		return errors.New("--service: these services are in several projects: run one command for each")
	} else if len(names) == 1 && names[0] != "" {
		lock, lockErr := apply.Lock(e.cmd, e.Session, c, names[0], e.lockTimeout)
		defer func() { err = lock.Unlock(err) }()
		if lockErr != nil {
			return lockErr
		}
		c = lock.Client
	}
	ctx, cancel := context.WithTimeout(e.cmd.Context(), e.Timeout)
	defer cancel()
	if e.request.Why == "" { // so that the history says which variables
		verb, variables := e.verbAndNames()
		e.request.Why = verb + " " + variables
	}
	changes, err := c.ChangeEnv(ctx, e.request)
	if err != nil {
		return err
	}
	rollouts, err := e.report(changes)
	if err != nil || e.wait == 0 {
		return err
	}
	if err = await.Revisions(e.cmd.Context(), e.Session, c, rollouts, e.wait); err != nil {
		return errors.Join(err, e.valuesAfterFailure(c, changes))
	}
	return nil
}

// report prints the result of the request, and returns the rollouts to wait for.
func (e *envChange) report(changes []api.EnvChange) (rollouts []*await.Rollout, err error) {
	var services []string
	unchanged := true
	for _, change := range changes {
		services, unchanged = append(services, change.Service), unchanged && !change.Changed
		if names := strings.Join(change.InFile, ", "); names != "" && e.request.Set != nil {
			fmt.Fprintf(e.Stderr, "note: service %s: this overrides the file's %s\n", change.Service, names)
		} else if names != "" {
			fmt.Fprintf(e.Stderr, "note: service %s: the file still sets %s\n", change.Service, names)
		}
		if !change.NextStart {
			rollouts = append(rollouts,
				&await.Rollout{Service: change.Service, Revision: change.Revision, Earlier: !change.Changed})
		} else if change.Changed {
			fmt.Fprintf(e.Stderr, "note: service %s gets the change when it next starts\n", change.Service)
		}
	}
	state, names := e.verbAndNames()
	if unchanged {
		state = "already " + state
	}
	advice := ""
	if !unchanged && len(rollouts) > 0 {
		advice = deployment.HistoryAdvice(rollouts[0].Service, e.wait)
	}
	return rollouts, e.PrintState(unchanged, map[string]any{"services": changes}, "%s %s in %s%s",
		names, state, strings.Join(services, ", "), advice)
}

func (e *envChange) verbAndNames() (verb, names string) {
	if e.request.Set == nil {
		return "unset", strings.Join(e.request.Unset, ", ")
	}
	return "set", strings.Join(slices.Sorted(maps.Keys(e.request.Set)), ", ")
}

// valuesAfterFailure says which values the services have after a failed wait, as far as the node can tell.
func (e *envChange) valuesAfterFailure(c *api.Client, changes []api.EnvChange) error {
	ctx, cancel := context.WithTimeout(e.cmd.Context(), e.Timeout)
	defer cancel()
	var returned, kept, lines []string
	for _, change := range changes {
		switch history, err := c.History(ctx, change.Service); {
		case err != nil || len(history) == 0 || !change.Changed:
		case history[0].Revision == change.Revision:
			kept = append(kept, change.Service)
		case history[0].Revision == change.Revision+1 && history[0].From != 0 && len(history[0].Changes) > 0:
			returned = append(returned, change.Service)
		}
	}
	if len(returned) > 0 {
		lines = append(lines, "the earlier values return in "+strings.Join(returned, ", "))
	}
	if len(kept) > 0 {
		lines = append(lines, "the new values stay in "+strings.Join(kept, ", "))
	}
	if len(lines) == 0 {
		return nil
	}
	return errors.New(strings.Join(lines, "; "))
}

func (a Commands) envList() *cobra.Command {
	var services []string
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the variables that 'env set' has set, without their values",
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringSliceVar(&services, "service", nil, "List only those of these services")
	return selection.Bind(cmd, a.Session, selection.Rule{Flag: "service"}, func(a invocation, _ []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.Env(ctx)
			for _, name := range services {
				if err == nil {
					_, err = c.History(ctx, name) // so that a misspelled name is no empty list
				}
			}
			if err != nil {
				return err
			}
			list = slices.DeleteFunc(list, func(v api.EnvVariable) bool {
				isSelected := len(services) == 0 || slices.Contains(services, v.Service)
				return a.Project.HidesService(v.Service) || !isSelected
			})
			return a.Print(list, func(w io.Writer) { printVariables(w, list) })
		})
	})
}

// printVariables prints one line for the services that got a variable from the same command.
func printVariables(w io.Writer, list []api.EnvVariable) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no variable was set with 'orchctl env set'; 'orchctl describe SERVICE' lists those of the file")
		return
	}
	var lines []api.EnvVariable
	for _, v := range list {
		i := slices.IndexFunc(lines, func(l api.EnvVariable) bool { return l.Name == v.Name && l.At.Equal(v.At) })
		if i >= 0 {
			lines[i].Service += ", " + v.Service
		} else {
			lines = append(lines, v)
		}
	}
	fmt.Fprintln(w, "NAME\tSERVICES\tSET BY\tSET AT")
	for _, v := range lines {
		if a := v.Attachment; a.Database != "" {
			v.Name += strings.TrimSuffix(" (database "+a.Database+", "+a.Driver, ", ") + ")"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\n", v.Name, v.Service, cli.OrDash(v.By), cli.FormatTime(v.At))
	}
}
