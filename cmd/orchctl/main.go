// Command orchctl manages an orch cluster. It calls a node's API and prints the results as tables
// or JSON.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/connection"
	"orch/fsm"
)

// version is set at build time (-ldflags -X).
var version string

// buildVersion returns the version set at build time, or else the module version recorded by Go.
func buildVersion() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "dev"
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "orchctl:", fsm.PlainText(err.Error())) // it may quote what another user wrote
		code := cli.ExitError{Code: 1}
		errors.As(err, &code)
		os.Exit(code.Code)
	}
}

// app is the session of a command, and the choice of its node.
type app struct {
	cli.Session
	connector connection.Connector
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	a := &app{Session: cli.Session{Stdout: stdout, Stderr: stderr}}
	a.connector = connection.Connector{BundleText: connection.TakeBundleVariable(), Stderr: stderr}
	root := a.rootCommand()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

func (a *app) rootCommand() *cobra.Command {
	a.Connect, a.Reconnect = a.connector.Connect, a.connector.Reconnect
	root := &cobra.Command{
		Use:   "orchctl",
		Short: "Manage an orch cluster",
		Long:  "Manage an orch cluster. 'orchctl help connection' explains how the node and the project are chosen.",

		Version: buildVersion(), SilenceUsage: true, SilenceErrors: true,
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
	root.SetFlagErrorFunc(cli.WithUsage)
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
