package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
)

func (a *app) initCommand() *cobra.Command {
	return &cobra.Command{
		Use: "init", Short: "Create a new cluster on this node", Args: cobra.NoArgs, Example: "  orchctl init",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				adm, err := c.Init(ctx)
				if err != nil {
					return err
				}
				return a.PrintResult(adm, "Created cluster %s. To add a node, start orchd on it and run:\n\n  %s\n\n%s",
					adm.ClusterID, joinCommandLine(adm.Token), tokenLimits(adm.Token))
			})
		},
	}
}

func joinCommandLine(t api.JoinToken) string { return "orchctl join " + t.Addr + " --token " + t.Token }

func tokenLimits(t api.JoinToken) string {
	return fmt.Sprintf("Keep the token secret. It admits %s until %s; 'orchctl token rotate' creates a new one.",
		cli.Plural(t.Uses, "node"), cli.FormatTime(t.Expires))
}

// tokenProblem returns why a join token admits no more nodes, or "" if it is valid.
func tokenProblem(uses int, expires time.Time) string {
	switch {
	case uses == 0:
		return "it is used up"
	case time.Now().After(expires):
		return "it expired at " + cli.FormatTime(expires)
	}
	return ""
}

// maxTokenSize is the maximum size of a token that is read, in bytes. A real one has 91.
const maxTokenSize = 4 << 10

func (a *app) joinCommand() *cobra.Command {
	var token, file string
	cmd := &cobra.Command{
		Use: "join ADDR", Short: "Join this node to an existing cluster", Args: cobra.ExactArgs(1),
		Long: `Join this node to an existing cluster. ADDR is the IP:PORT of a member's API.

The join token is read from --token, --token-file or stdin. To get it, run 'orchctl token show'
on a member; 'orchctl init' also prints it. If a join is interrupted, run the command again
to resume it.`,
		Example: "  orchctl join 10.0.0.1:7480 --token orch1-...\n  ssh 10.0.0.1 orchctl token show -q | orchctl join 10.0.0.1:7480",
		RunE: func(cmd *cobra.Command, args []string) error {
			if token != "" && file != "" {
				return errors.New("--token and --token-file cannot be used together")
			}
			if token == "" {
				text, err := promptToken(file, cmd.InOrStdin(), a.Stderr)
				if err != nil {
					return err
				}
				token = text
			}
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				adm, err := c.Join(ctx, args[0], token)
				if err != nil {
					return err
				}
				return a.PrintResult(adm, "Joined cluster %s, which has %s. List them with 'orchctl node ls'.",
					adm.ClusterID, cli.Plural(len(adm.Nodes), "node"))
			})
		},
	}
	cmd.Flags().StringVar(&token, "token", "", "Join token (visible to other users of this machine while the command runs)")
	cmd.Flags().StringVar(&file, "token-file", "", "File with the join token (- for stdin)")
	return cmd
}

// promptToken reads the join token with promptSecret.
func promptToken(file string, stdin io.Reader, stderr io.Writer) (string, error) {
	text, err := promptSecret(file, stdin, stderr, "Token")
	if err != nil {
		return "", fmt.Errorf("--token-file: %w", err)
	}
	return text, nil
}

// promptSecret reads a secret from a file or from standard input. On a terminal it prompts without
// echo.
func promptSecret(file string, stdin io.Reader, stderr io.Writer, label string) (string, error) {
	if file == "" {
		file = "-"
	}
	if in, ok := stdin.(*os.File); ok && file == "-" {
		if old, err := unix.IoctlGetTermios(int(in.Fd()), cli.GetTermios); err == nil {
			return readHiddenLine(in, *old, stderr, label)
		}
	}
	b, err := readSecret(file, stdin, maxTokenSize)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(b)), nil
}

// readHiddenLine reads a line from a terminal with echo turned off.
func readHiddenLine(in *os.File, old unix.Termios, stderr io.Writer, label string) (string, error) {
	fmt.Fprintf(stderr, "%s (input is hidden): ", label)
	quiet := old
	quiet.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(int(in.Fd()), cli.SetTermios, &quiet); err != nil {
		return "", err
	}
	defer unix.IoctlSetTermios(int(in.Fd()), cli.SetTermios, &old)
	defer fmt.Fprintln(stderr)
	b := make([]byte, maxTokenSize)
	n, err := in.Read(b) // a terminal returns one line per read
	if err != nil {
		return "", fmt.Errorf("read from the terminal: %w", err)
	}
	return strings.TrimSpace(string(b[:n])), nil
}

func (a *app) tokenCommand() *cobra.Command {
	var quiet bool
	var ttl time.Duration
	var uses int
	print := func(t api.JoinToken) error {
		problem := tokenProblem(t.Uses, t.Expires)
		if quiet && problem != "" {
			return fmt.Errorf("the token is no longer valid: %s; create a new one with 'orchctl token rotate'", problem)
		}
		if quiet {
			_, err := fmt.Fprintln(a.Stdout, t.Token)
			return err
		}
		if problem != "" {
			return a.PrintResult(t, "The token is no longer valid: %s. Create a new one with 'orchctl token rotate'.", problem)
		}
		return a.PrintResult(t, "To add a node, start orchd on it and run:\n\n  %s\n\n%s", joinCommandLine(t), tokenLimits(t))
	}
	show := &cobra.Command{
		Use: "show", Short: "Show the join token and the command to add a node", Args: cobra.NoArgs,
		Example: "  orchctl token show\n  orchctl token show -q > token",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				t, err := c.JoinToken(ctx)
				if err != nil {
					return err
				}
				return print(t)
			})
		},
	}
	rotate := &cobra.Command{
		Use: "rotate", Short: "Create a new join token and invalidate the old one", Args: cobra.NoArgs,
		Example: "  orchctl token rotate\n  orchctl token rotate --ttl 1h --uses 1",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				t, err := c.NewJoinToken(ctx, ttl, uses)
				if err != nil {
					return err
				}
				return print(t)
			})
		},
	}
	rotate.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "How long the token is valid (at most 30d)")
	rotate.Flags().IntVar(&uses, "uses", 16, "Number of nodes that can join with the token")
	cmd := &cobra.Command{Use: "token", Short: "Manage the join token", Example: "  orchctl token show"}
	for _, c := range []*cobra.Command{show, rotate} {
		c.Flags().BoolVarP(&quiet, "quiet", "q", false, "Print only the token")
		cmd.AddCommand(c)
	}
	return cmd
}
