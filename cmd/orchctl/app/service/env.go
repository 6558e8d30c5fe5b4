package service

import (
	"cmp"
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
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Env returns 'orchctl env'.
func (a Commands) Env() *cobra.Command {
	return cli.ParentCommand("env", "Set, copy, remove and list variables, without a file or a build",
		a.envSet(), a.envUnset(), a.envCopy(), a.envRollback(), a.envList())
}

func (a Commands) envSet() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "set [KEY=VALUE | KEY]… [--from FILE]", Short: "Set variables with a rolling update",
		Long: `Set variables in a service's containers, with a rolling update on the images that run.

The values are stored encrypted, and no command shows them. They win over the file, and stay
through every apply, rollback and down until 'orchctl env unset'. No before command and no one-time
service runs. If the update fails, the earlier values return.

The service need not exist yet, if the directory's Compose file has it.

KEY without a value reads it from a prompt or from stdin, which keeps it out of the shell's history.`,
		Example: `  orchctl env set LOG_LEVEL=debug --service web
  orchctl env set STRIPE_KEY --service web,worker
  orchctl env set --from prod.env --all`,
	}

	cmd.Flags().StringVar(&file, "from", "", "Read variables from a `FILE` in the format of .env (- for stdin)")
	return a.bindEnvChange(cmd, selection.InFile, func(args []string, req *api.EnvRequest) (err error) {
		req.Set, err = readVariables(cmd, a.Stderr, args, file)
		return err
	})
}

func (a Commands) envUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unset KEY…", Short: "Remove variables that 'env set' has set",
		Long: `Remove variables that 'orchctl env set' has set, with a rolling update. If the file sets such a
variable too, its value applies again. --all includes the services that are absent.`,
		Example: "  orchctl env unset LOG_LEVEL --service web",
	}
	return a.bindEnvChange(cmd, selection.WithVariables, func(args []string, req *api.EnvRequest) error {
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
	e.addWaits(cmd)
}

func (e *EnvFlags) addWaits(cmd *cobra.Command) {
	await.AddFlag(cmd, &e.wait, await.RolloutWait, "all containers have been replaced")
	apply.AddLockFlag(cmd, &e.lockTimeout)
}

// Services returns the names in --service, or else those of the project's services.
func (e *EnvFlags) Services(cmd *cobra.Command, a selection.Invocation) ([]string, error) {
	if cmd.Flags().Changed("service") && (len(e.named) == 0 || slices.Contains(e.named, "")) {
		return nil, errors.New("--service: expected the name of a service, got an empty one") // an unset shell variable
	}
	stages, err := a.StagesOf(cmd, e.named, "")
	services := slices.Concat(stages...)
	return services, cmp.Or(err, e.checkChoice(a.Project.Name, services))
}

func (e *EnvFlags) checkChoice(project string, services []string) error {
	if len(e.named) > 0 || e.all || len(services) <= 1 {
		return nil
	}
	return fmt.Errorf("project %s has the services %s: choose with --service NAME, or pass --all",
		project, strings.Join(services, ", "))
}

// Run sends a request under the project's lock, prints the result, and waits for the rollouts.
func (e *EnvFlags) Run(cmd *cobra.Command, session *cli.Session, c *api.Client, request api.EnvRequest) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), session.Timeout)
	defer cancel()
	change := &envChange{Session: session, EnvFlags: *e, cmd: cmd, request: request, discardFiles: true}
	return change.run(ctx, c, change.sendRequest)
}

// envChange is one run of a command that changes variables.
type envChange struct {
	*cli.Session
	EnvFlags
	cmd     *cobra.Command
	request api.EnvRequest
	project string // that of the services, once run has found it
	// discardFiles is set by its flag, and for the commands that must not wait for files, such as a rollback.
	discardFiles bool
}

// envResult is what a command has done: its verb applies to the variables with these names.
type envResult struct {
	verb    string
	names   []string
	changes []api.EnvChange
}

// envSender sends the request of one command.
type envSender func(context.Context, *api.Client) (envResult, error)

func newEnvChange(cmd *cobra.Command) *envChange {
	e := &envChange{cmd: cmd}
	cmd.Flags().StringVar(&e.request.Why, "why", "", "Reason to record in the history")
	return e
}

// bindEnvChange completes a command whose variables fill adds to the request. absent says which services it
// may mean without --service.
func (a Commands) bindEnvChange(
	cmd *cobra.Command, absent selection.AbsentRule, fill func([]string, *api.EnvRequest) error,
) *cobra.Command {
	e := newEnvChange(cmd)
	e.Add(cmd)
	apply.AddDiscardFilesFlag(cmd, &e.discardFiles)
	rule := selection.Rule{
		Flag: "service", Changes: true, Destroys: selection.Always, Whole: true, Absent: selection.InFile,
	}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		if err := e.chooseServices(a, absent); err != nil {
			return err
		}
		if err := fill(args, &e.request); err != nil {
			return err
		}
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return e.run(ctx, c, e.sendRequest) })
	})
}

// chooseServices includes absent services without their names if the project has no others, and in 'unset --all'.
func (e *envChange) chooseServices(a invocation, rule selection.AbsentRule) (err error) {
	present, absent := slices.Concat(a.Project.Stages()...), a.Project.AbsentServices(rule)
	includesAbsent := len(present) == 0 || (e.all && rule == selection.WithVariables)
	if includesAbsent && len(absent) > 0 && !e.cmd.Flags().Changed("service") {
		a.AbsentNames, e.request.Services = absent, slices.Concat(present, absent)
		err = e.checkChoice(a.Project.Name, e.request.Services)
	} else {
		e.request.Services, err = e.Services(e.cmd, a.Invocation)
	}
	return cmp.Or(err, e.chooseProject(a, e.request.Services))
}

// chooseProject names the project in the request only for absent services, because that route needs a higher level.
func (e *envChange) chooseProject(a invocation, services []string) error {
	e.Session = a.Session
	if len(a.AbsentNames) == 0 {
		return nil
	}
	for _, name := range services { // the node would accept a misspelled name as one more absent service
		if !a.Project.IsPresent(name) && !slices.Contains(a.AbsentNames, name) {
			return fmt.Errorf("%w: %q in project %s or in its file", fsm.ErrNoSuchService, name, a.Project.Name)
		}
	}
	e.request.Project = a.Project.Name
	return nil
}

// findProject returns the one project of the request's services, which is "" if they have none.
func (e *envChange) findProject(ctx context.Context, c *api.Client) (project string, err error) {
	if e.request.Project != "" {
		return e.request.Project, nil
	}
	cluster, err := c.Overview(ctx)
	projects := map[string]bool{}
	for _, name := range e.request.Services {
		if s, exists := cluster.Services[name]; exists {
			project, projects[s.Project] = s.Project, true
		}
	}
	if len(projects) > 1 {
		return "", errors.New("--service: these services are in several projects: run one command for each")
	}
	return project, err
}

// run holds the lock only for the change, so that a fix does not queue behind the wait.
func (e *envChange) run(ctx context.Context, c *api.Client, send envSender) (err error) {
	if e.project, err = e.findProject(ctx, c); err != nil {
		return err
	}

	giveUpLock := func() {}
	if e.project != "" {
		lock, lockErr := apply.Lock(e.cmd, e.Session, c, e.project, e.lockTimeout)
		defer func() { err = lock.Unlock(err) }()
		if lockErr != nil {
			return lockErr
		}
		c, giveUpLock = lock.Client, lock.GiveUp
	}

	if err := e.checkWrittenFiles(c); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(e.cmd.Context(), e.Timeout)
	defer cancel()

	result, err := send(ctx, c)
	if err != nil {
		return err
	}

	rollouts, err := e.report(result)
	if err != nil || e.wait == 0 {
		return err
	}

	giveUpLock()
	began := time.Now()
	if err = await.Revisions(e.cmd.Context(), e.Session, c, rollouts, e.wait); err != nil {
		return await.RepeatCounts(errors.Join(err, e.valuesAfterFailure(c, result.changes)))
	}

	return await.HealthChecks(e.cmd.Context(), e.Session, c, await.ServicesOf(rollouts), began, e.wait)
}

// checkWrittenFiles refuses a request that would replace containers whose files would be lost.
func (e *envChange) checkWrittenFiles(c *api.Client) error {
	if e.discardFiles {
		return nil
	}

	files, err := apply.FindWrittenFiles(e.cmd.Context(), e.Session, c, e.request.Services)
	if err != nil || len(files) == 0 {
		return err
	}

	ctx, cancel := context.WithTimeout(e.cmd.Context(), e.Timeout)
	defer cancel()

	dry := e.request
	dry.Dry = true
	changes, err := c.ChangeEnv(ctx, dry)
	if err != nil {
		return err
	}

	return files.Only(func(service string) bool {
		return slices.ContainsFunc(changes, func(c api.EnvChange) bool { return c.Service == service && c.Changed })
	}).Refusal()
}

// report prints the result of the request, and returns the rollouts to wait for.
func (e *envChange) report(result envResult) (rollouts []*await.Rollout, err error) {
	var services []string
	unchanged := true
	setsValues := e.request.Set != nil || e.request.From != ""
	for _, change := range result.changes {
		services, unchanged = append(services, change.Service), unchanged && !change.Changed
		if names := strings.Join(change.InFile, ", "); names != "" && setsValues {
			fmt.Fprintf(e.Stderr, "note: service %s: this overrides the file's %s\n", change.Service, names)
		} else if names != "" && len(e.request.Unset) > 0 {
			fmt.Fprintf(e.Stderr, "note: service %s: the file still sets %s\n", change.Service, names)
		}

		if !change.NextStart {
			rollouts = append(rollouts,
				&await.Rollout{Service: change.Service, Revision: change.Revision, Earlier: !change.Changed})
		} else if change.Changed && change.Absent {
			fmt.Fprintf(e.Stderr, "note: service %s is absent, and gets the change when it is applied\n", change.Service)
		} else if change.Changed {
			fmt.Fprintf(e.Stderr, "note: service %s gets the change when it next starts\n", change.Service)
		}
	}

	state, names := result.verb, strings.Join(result.names, ", ")
	if unchanged {
		state = "already " + state
	}

	advice := ""
	if !unchanged && len(rollouts) > 0 {
		advice = deployment.HistoryAdvice(rollouts[0].Service, e.wait)
	}

	return rollouts, e.PrintState(unchanged, map[string]any{"services": result.changes}, "%s %s in %s%s",
		names, state, strings.Join(services, ", "), advice)
}

// sendRequest sets or removes variables.
func (e *envChange) sendRequest(ctx context.Context, c *api.Client) (result envResult, err error) {
	result = envResult{verb: "set", names: slices.Sorted(maps.Keys(e.request.Set))}
	if e.request.Set == nil {
		result = envResult{verb: "unset", names: e.request.Unset}
	}
	if e.request.Why == "" { // so that the history says which variables
		e.request.Why = result.verb + " " + strings.Join(result.names, ", ")
	}
	result.changes, err = c.ChangeEnv(ctx, e.request)
	return result, err
}

// valuesAfterFailure says which values the services have after a failed wait, as far as the node can tell.
func (e *envChange) valuesAfterFailure(c *api.Client, changes []api.EnvChange) error {
	ctx, cancel := context.WithTimeout(e.cmd.Context(), e.Timeout)
	defer cancel()

	var returned, kept, lines []string
	for _, change := range changes {
		switch history, err := c.History(ctx, change.Service); {
		case err != nil || len(history) == 0 || !change.Changed || change.Absent:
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

	return errors.New("the update has not succeeded: " + strings.Join(lines, "; "))
}

func (a Commands) envList() *cobra.Command {
	var services []string
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the variables that 'env set' has set, without their values",
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringSliceVar(&services, "service", nil, "List only those of these services")

	rule := selection.Rule{Flag: "service", Absent: selection.WithVariables}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, _ []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.AllEnv(ctx)
			for _, name := range services {
				if err == nil && !slices.Contains(a.AbsentNames, name) {
					_, err = c.History(ctx, name) // so that a misspelled name is no empty list
				}
			}
			if err != nil {
				return err
			}

			list = slices.DeleteFunc(list, func(v api.EnvVariable) bool { return !a.listsVariable(v, services) })
			return a.Print(list, func(w io.Writer) { printVariables(w, list) })
		})
	})
}

// listsVariable tells an absent service from another project's of the same name.
func (a invocation) listsVariable(v api.EnvVariable, services []string) bool {
	switch {
	case slices.Contains(a.AbsentNames, v.Service):
		return v.Project == a.Project.Name
	case len(services) > 0:
		return !v.Absent && slices.Contains(services, v.Service)
	case v.Absent:
		return !a.Project.Strict || v.Project == a.Project.Name
	}
	return !a.Project.HidesService(v.Service)
}

// printVariables prints one line for the services that got a variable from the same command.
func printVariables(w io.Writer, list []api.EnvVariable) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no variable was set with 'orchctl env set'; 'orchctl describe SERVICE' lists those of the file")
		return
	}

	var lines []api.EnvVariable
	for _, v := range list {
		if v.Absent {
			v.Service += " (absent from " + v.Project + ")"
		}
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
