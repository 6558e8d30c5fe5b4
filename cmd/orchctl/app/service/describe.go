package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Describe returns 'orchctl describe'.
func (a Commands) Describe(connector *connection.Connector) *cobra.Command {
	cmd := &cobra.Command{
		Use: "describe SERVICE", Short: "Show a service's configuration, containers, changes, events and last crash",
		Long: `Show a service on one screen: its state and the cause of a failure, its configuration, containers,
last changes and events, and the output of its last crash.

Secrets are shown only by name, and what looks like a credential in other settings is hidden.
other_keys names the further keys that are set; 'orchctl get' prints their values.
The command, environment, access rules, volumes and limits need the deploy role.`,
		Args: cobra.ExactArgs(1), Example: "  orchctl describe web\n  orchctl describe web -o json | jq -r .last_crash.text",
	}

	return selection.Bind(cmd, a.Session, selection.Rule{Args: 1}, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			service, _, _ := strings.Cut(args[0], "/") // as the tables name its containers
			d, err := a.readDescription(ctx, c, connector.ActiveBundle, service)
			if err != nil {
				return err
			}
			return a.Print(d, func(w io.Writer) { d.Write(w, a.Wide) })
		})
	})
}

func (a invocation) readDescription(ctx context.Context, c *api.Client, user *connection.Bundle,
	name string) (d description, err error) {
	s, err := c.Status(ctx)
	if err != nil {
		return d, err
	}

	i := slices.IndexFunc(s.Services, func(v api.ServiceStatus) bool { return v.Name == name })
	if i < 0 {
		return d, fmt.Errorf("%w: %q; run 'orchctl ls' to list services", fsm.ErrNoSuchService, name)
	}

	a.warnIfStale(s)
	d.ServiceStatus, d.Events = s.Services[i], []api.Event{}
	if d.Containers, err = c.PSAll(ctx); err != nil {
		return d, err
	}

	d.Containers = slices.DeleteFunc(d.Containers, func(r api.Row) bool { return r.Service != name })
	if d.Revisions, err = c.History(ctx, name); err != nil {
		return d, err
	}

	for _, r := range d.Revisions {
		cli.HideCredentialsInChanges(r.Changes)
	}

	if user == nil || user.Role != fsm.RoleRead { // the refusal would be in the audit log
		if spec, err := c.Spec(ctx, name, 0); err == nil {
			if spec.EnvSet, err = envSetNames(ctx, c, name); err != nil {
				return d, err
			}
			d.Config = describedConfig(spec)
		} else if !errors.Is(err, api.ErrForbidden) {
			return d, err
		}
	}

	// An earlier service of that name may have been another project's.
	err = a.readEvents(ctx, c, &eventQuery{service: name, since: d.Created}, func(e api.Event, _ []byte) error {
		d.Events = append(d.Events, e)
		return nil
	})
	if err != nil {
		return d, err
	}

	// This asks every node, and one that is down must not hide the rest.
	d.SetCrashLogs(c.CrashLogs(ctx, api.LogQuery{Service: name, Tail: crashLines, Redact: true}))
	return d, nil
}

// envSetNames returns the variables that 'env set' has given a service, without values.
func envSetNames(ctx context.Context, c *api.Client, service string) (map[string]appspec.SetVariable, error) {
	list, err := c.Env(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]appspec.SetVariable{}
	for _, v := range list {
		if v.Service == service {
			names[v.Name] = appspec.SetVariable{}
		}
	}
	return names, nil
}
