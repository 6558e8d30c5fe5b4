package selection

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Invocation is what the handler of a command with a Rule works with.
type Invocation struct {
	// Session is the command's own. Its first client is the one that has looked up the project, because
	// a new one may be a login over ssh.
	*cli.Session
	Project Project
	// AbsentService is why a name was left as it is, if the rule allows removed services.
	AbsentService error
	// AbsentNames are the names that only Rule.Absent has allowed.
	AbsentNames []string
	// Undeployed is set if Rule.Undeployed has allowed the name, which is then that of the file's spec.
	Undeployed bool

	connectErr error // why the project is unknown; the session then gives no client
}

// choose returns an invocation in the chosen project, and the client that has looked that up.
func choose(ctx context.Context, session cli.Session, rule Rule) (Invocation, *api.Client) {
	a, connect := Invocation{Session: &session}, session.Connect
	c, err := connect(ctx)
	if err == nil {
		lookup, cancel := context.WithTimeout(ctx, session.Timeout)
		defer cancel()

		a.Project, err = Choose(lookup, &session, c)
		if rule.Absent == InFile {
			err = a.Project.allowBeforeFirstApply(err)
		}
		if err != nil {
			c.Close()
			c = nil
		}
	}

	a.connectErr = err
	session.Connect = func(context.Context) (*api.Client, error) {
		if err == nil {
			session.Connect = connect
		}
		return c, err
	}

	return a, c
}

// StagesOf returns the services that a command works on, in groups: those that were named, or else the
// whole project with dependencies first. With a verb, it asks before it takes a whole project that only
// the directory chose, because a script's empty variable must not stop everything.
func (a Invocation) StagesOf(cmd *cobra.Command, named []string, verb string) ([][]string, error) {
	if len(named) > 0 || a.connectErr != nil {
		return [][]string{named}, a.connectErr
	}
	stages := a.Project.deployed().Stages()
	if len(stages) == 0 {
		return nil, fmt.Errorf("project %s has no services: create them with 'orchctl apply'", a.Project.Name)
	}
	yes, _ := cmd.Flags().GetBool("yes")
	return stages, a.Confirm(cmd, yes || verb == "" || a.Project.Strict,
		fmt.Sprintf("%s all services of project %s (%s)?", verb, a.Project.Name, strings.Join(slices.Concat(stages...), ", ")))
}

// ForEachService calls f for each service, even after an error, unless that is an outage. With several, errors
// name theirs.
func (a Invocation) ForEachService(cmd *cobra.Command, services []string,
	f func(ctx context.Context, c *api.Client, name string) error) error {
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) (errs error) {
		for i, name := range services {
			ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
			err := f(ctx, c, name)
			cancel()
			if len(services) > 1 {
				err = NameService(name, err)
			}
			errs = errors.Join(errs, err)

			if rest := services[i+1:]; cli.IsOutage(err) && len(rest) > 0 {
				return fmt.Errorf("%w\nnot attempted: %s", errs, strings.Join(rest, ", "))
			}
		}
		return errs
	})
}

// UntilFailure calls f for each stage. After an error, it names the services that it has left alone.
func UntilFailure(stages [][]string, done string, f func(services []string) error) error {
	for i, services := range stages {
		if err := f(services); err != nil && i+1 < len(stages) {
			return fmt.Errorf("%w\nnot %s: %s", err, done, strings.Join(slices.Concat(stages[i+1:]...), ", "))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// NameService makes an error begin with its service, unless it already does.
func NameService(name string, err error) error {
	if err == nil || strings.HasPrefix(err.Error(), "service "+name) {
		return err
	}
	return fmt.Errorf("service %s: %w", name, err)
}
