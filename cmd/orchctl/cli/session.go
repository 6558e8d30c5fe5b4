// Package cli holds what the commands of orchctl have in common: the session, output as a table or
// as JSON, prompts, and the search for a node on this machine.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// Session holds the streams, the global flags and the connection that all commands share.
type Session struct {
	Stdout, Stderr io.Writer
	Output         string        // table or json
	Wide           bool          // -o wide: a table with all its columns
	Timeout        time.Duration // for each request
	// OnePipe is IsOnePipe of the process's streams. It stays set in a copy that wraps or discards one of them.
	OnePipe bool
	// RunsProgram is set if the output is that of a program in a container.
	RunsProgram bool
	// Connect returns a client for the node that the flags and the environment select.
	Connect func(context.Context) (*api.Client, error)
	// Reconnect replaces a client whose node has stopped responding, or returns it if there is no other.
	Reconnect func(context.Context, *api.Client) *api.Client
	// Requests is the sequence that the clients of Connect and Reconnect belong to.
	Requests *api.Sequence

	project projectFlag
}

// IsOnePipe reports whether both streams go to the same place, and that is not a terminal.
func IsOnePipe(stdout, stderr io.Writer) bool {
	out, isFile := stdout.(*os.File)
	errOut, bothFiles := stderr.(*os.File)
	if !isFile || !bothFiles {
		return stdout == stderr
	}

	first, err := out.Stat()
	second, secondErr := errOut.Stat()
	return err == nil && secondErr == nil && os.SameFile(first, second) && !IsTerminal(out)
}

// HidesProgress reports whether progress on stderr would end up in what a script parses, as in '2>&1 | jq'.
func (s *Session) HidesProgress() bool { return s.OnePipe && (s.Output == "json" || s.RunsProgram) }

// WithClient calls f with a client and a context that expires after --timeout.
func (s *Session) WithClient(cmd *cobra.Command, f func(context.Context, *api.Client) error) error {
	c, err := s.Connect(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), s.Timeout)
	defer cancel()
	return f(ctx, c)
}

// WithUsage appends the usage line of cmd to err. It returns nil if err is nil.
func WithUsage(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\nUsage: %s", err, cmd.UseLine())
}

// SuggestDescribe rejects the arguments of a command about the whole cluster, which probably name a service.
func SuggestDescribe(_ *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return fmt.Errorf("unexpected argument %q: for one service, run 'orchctl describe %s'",
		args[0], fsm.CommandArgument(args[0], "SERVICE"))
}

// ParentCommand returns a command that only holds subcommands.
func ParentCommand(name, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short}
	cmd.AddCommand(subcommands...)
	return cmd
}

// AsSubcommand renames a top-level command to `orchctl PARENT NAME`, including its examples.
func AsSubcommand(cmd *cobra.Command, parent, name string, aliases ...string) *cobra.Command {
	old := cmd.Name()
	cmd.Use = name + strings.TrimPrefix(cmd.Use, old)
	cmd.Aliases, cmd.SuggestFor = aliases, nil
	cmd.Example = strings.ReplaceAll(cmd.Example, "orchctl "+old, "orchctl "+parent+" "+name)
	return cmd
}

// ExitError is an error with a specific exit code.
type ExitError struct {
	Code int
	Err  error
}

func (e ExitError) Error() string { return e.Err.Error() }

// WithSlowClient is WithClient for a command whose --timeout has a longer default.
func (s *Session) WithSlowClient(cmd *cobra.Command, timeout time.Duration,
	f func(context.Context, *api.Client) error) error {
	if !cmd.Flags().Changed("timeout") {
		s.Timeout = timeout
	}
	return s.WithClient(cmd, f)
}

// RunFunc is the RunE of a command.
type RunFunc = func(cmd *cobra.Command, args []string) error

// RunWithClient returns the RunE of a command that needs nothing before it connects.
func (s *Session) RunWithClient(f func(ctx context.Context, c *api.Client, args []string) error) RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		return s.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return f(ctx, c, args) })
	}
}

// Show returns the RunE of a command that only prints one response.
func Show[T any](s *Session, fetch func(*api.Client, context.Context) (T, error), table func(io.Writer, T)) RunFunc {
	return s.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
		v, err := fetch(c, ctx)
		if err != nil {
			return err
		}
		return s.Print(v, func(w io.Writer) { table(w, v) })
	})
}

// IsOutage reports whether err means that the cluster takes no change now, so that a further request is in vain.
func IsOutage(err error) bool {
	nodeFailed := errors.Is(err, api.ErrUnreachable) && !errors.As(err, new(*api.Error))
	return nodeFailed || errors.Is(err, api.ErrNoLeader) || errors.Is(err, api.ErrNotReady)
}
