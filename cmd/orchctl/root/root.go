// Package root builds the command tree of orchctl. It owns the global flags, the groups and topics of
// the help, and 'orchctl version'. Every other command is in the package of its subject.
package root

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/connection"
)

// app is the session of a command, and the choice of its node.
type app struct {
	cli.Session
	connector connection.Connector
	version   string

	supportedNodes sync.Map // the addresses that have passed checkRelease
}

// Run executes one command line. version is the one that was set at build time, if any.
func Run(ctx context.Context, version string, args []string, stdout, stderr io.Writer) error {
	root := Command(version, stdout, stderr)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if errors.Is(err, context.Canceled) { // a request was cut off, and the command has nothing more exact to say
		return cli.ExplainInterrupt(ctx, err,
			"orchctl takes no further step; any change that it had already requested may still take effect")
	}
	if err != nil {
		return explainUnknownCommand(root, args, err)
	}
	return nil
}

// Command returns the whole tree, for one execution.
func Command(version string, stdout, stderr io.Writer) *cobra.Command {
	a := &app{Session: cli.Session{Stdout: stdout, Stderr: stderr}, version: buildVersion(version)}
	a.OnePipe = cli.IsOnePipe(stdout, stderr)
	a.connector = connection.Connector{BundleText: connection.TakeBundleVariable(), Stderr: stderr}
	root := a.rootCommand()
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root
}

// useConnector makes all requests of the command one sequence.
func (a *app) useConnector() {
	var reconnecting sync.Mutex // the renewal of a lock runs beside the other requests
	reconnect := func(ctx context.Context, c *api.Client) *api.Client {
		reconnecting.Lock()
		defer reconnecting.Unlock()

		other := a.connector.Reconnect(ctx, c)
		if other != c && a.checkRelease(ctx, other) != nil {
			other.Close()
			return c
		}
		return other
	}
	report := func(describe func() string) func() { return await.Report(&a.Session, describe) }
	a.Requests = &api.Sequence{Reconnect: reconnect, OnWait: report}

	a.Connect = func(ctx context.Context) (*api.Client, error) {
		c, err := a.connector.Connect(ctx)
		if err != nil {
			return nil, err
		}

		done := await.StepNamed(&a.Session, "the node at "+c.Addr()+" has not responded yet")
		err = a.checkRelease(ctx, c)
		done()
		if err != nil {
			c.Close()
			return nil, err
		}
		a.Requests.Add(c)
		return c, nil
	}

	a.Reconnect = func(ctx context.Context, c *api.Client) *api.Client {
		other := reconnect(ctx, c)
		if other != c {
			a.Requests.Add(other)
		}
		return other
	}
}

func (a *app) rootCommand() *cobra.Command {
	a.useConnector()
	root := &cobra.Command{
		Use:   "orchctl",
		Short: "Manage an orch cluster",
		Long:  "Manage an orch cluster. 'orchctl help connection' explains how the node and the project are chosen.",

		Version: a.version, SilenceUsage: true, SilenceErrors: true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if a.Output == "yaml" && cmd.Name() == "get" {
				a.Output = "table" // the default output of get is YAML
			}
			if a.Wide = a.Output == "wide"; a.Wide {
				a.Output = "table"
			}
			if a.Output != "table" && a.Output != "json" {
				return fmt.Errorf("--output %q: expected table, wide or json", a.Output)
			}
			return cli.WithUsage(cmd, cmd.ValidateRequiredFlags())
		},
	}
	root.SetFlagErrorFunc(explainFlagError)

	f := root.PersistentFlags()
	f.StringVar(&a.connector.Addr, "addr", "", "Node to connect to: the HOST:PORT of its API, or the path of its socket")
	f.StringVar(&a.connector.Context, "context", "", "Context to use (see 'orchctl context')")
	f.VarP(a.ProjectFlag(), "project", "p", "Project whose names to use, or '' for the cluster's names (default $ORCH_PROJECT)")
	f.Var(a.ProjectFlag(), "project-name", "Same as --project")
	f.Lookup("project-name").Hidden = true
	f.StringVarP(&a.Output, "output", "o", "table", "Output format: table, wide or json")
	f.DurationVar(&a.Timeout, "timeout", 30*time.Second, "Timeout for each request, except streams")
	root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "wide", "json"}, cobra.ShellCompDirectiveNoFileComp))

	a.addCommands(root)
	cli.AcceptDays(root)
	return root
}
