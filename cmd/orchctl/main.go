// Command orchctl is the operator's command: it asks a node's API and prints tables
// for people or JSON for scripts.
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

	"orch/agent/api"
	"orch/cmd/manual"
)

// version is set at build time (-ldflags -X).
var version string

// buildVersion is this program's version: the build's own, else what Go noted of it.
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
		fmt.Fprintln(os.Stderr, "orchctl:", err)
		code := exitError{code: 1}
		errors.As(err, &code)
		os.Exit(code.code)
	}
}

// exitError is an error with an exit code of its own.
type exitError struct {
	code int
	error
}

// app is what every command shares.
type app struct {
	addr         string
	context      string
	output       string
	timeout      time.Duration
	stdout       io.Writer
	stderr       io.Writer
	activeBundle *bundle // the context that the node is asked by; nil by a socket
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	a := &app{stdout: stdout, stderr: stderr}
	root := &cobra.Command{
		Use:   "orchctl",
		Short: "See and steer a cluster",
		Long: `See and steer a cluster.

The node asked is the first of: --addr, $ORCH_ADDR, the context that --context or
$ORCH_CONTEXT names, /run/orchd/orchd.sock, run/node*/orchd.sock below this folder (what
'make up' makes), a node of 'orchctl dev up', and the context in use ('orchctl login'). A node
that is asked by HOST:PORT asks for the certificate of a context.`,
		Version: buildVersion(), SilenceUsage: true, SilenceErrors: true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if a.output == "yaml" && cmd.Name() == "get" {
				a.output = "table" // which is YAML there
			}
			if a.output != "table" && a.output != "json" {
				return fmt.Errorf("--output %q: choose table or json", a.output)
			}
			return nil
		},
	}
	f := root.PersistentFlags()
	f.StringVar(&a.addr, "addr", "", "node to ask: HOST:PORT of its API, or the path of its socket")
	f.StringVar(&a.context, "context", "", "cluster to ask, of those that you have logged in to")
	f.StringVarP(&a.output, "output", "o", "table", "table for people, json for scripts")
	f.DurationVar(&a.timeout, "timeout", 30*time.Second, "longest wait for an answer; streams have none")
	for _, cmd := range []*cobra.Command{a.getCommand(), a.execCommand(), a.runCommand(), a.historyCommand(), a.rollbackCommand(), a.restartCommand(), a.deleteCommand(), a.logsCommand(), a.stopCommand(), a.startCommand()} {
		root.AddCommand(a.withCompletion(cmd, serviceNames))
	}
	for _, cmd := range []*cobra.Command{a.drainCommand(), a.undrainCommand(), a.labelCommand(), a.transferCommand(), a.removeCommand()} {
		root.AddCommand(a.withCompletion(cmd, nodeNames))
	}
	root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.AddCommand(a.initCommand(), a.joinCommand(), a.withCompletion(a.psCommand(), serviceNames), a.nodesCommand(), a.statusCommand(), a.applyCommand(), a.withCompletion(a.scaleCommand(), serviceNames, "auto"),
		a.volumeCommand(), a.eventsCommand(), a.pushCommand(), a.imagesCommand(), a.registryCommand(), a.certCommand(), a.leaveCommand(), a.recoverCommand(), a.snapshotCommand(), a.upgradeCommand(), a.versionCommand(),
		a.tokenCommand(), a.trustCommand(), a.grantCommand(), a.revokeCommand(), a.loginCommand(), a.contextCommand(), a.caCommand(), a.gossipCommand(), a.devCommand(), a.chaosCommand(), manual.Command("1"))
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

// withClient runs f with a client, within the timeout.
func (a *app) withClient(cmd *cobra.Command, f func(context.Context, *api.Client) error) error {
	c, err := a.client(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	return f(ctx, c)
}
