// Package notify implements 'orchctl notify', which adds, lists, tests and removes the targets of notifications.
package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/textfile"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// notifyTestWait exceeds the time that a node waits for a target.
const notifyTestWait = 30 * time.Second

const notifyAddHelp = `Send notifications to a webhook, Slack, Discord or ntfy.

The target gets one message when a problem has lasted a minute, and one when it has ended.
Failed updates, jobs and backups are reported at once. With --format heartbeat, the URL is
instead requested every minute, so that its service can alert you if the whole cluster is lost.

The URL is stored encrypted, and is never shown again. To keep it out of your shell history,
omit the argument: it is then read from --url-file or stdin.`

// Notify returns 'orchctl notify'.
func (a Commands) Notify() *cobra.Command {
	return cli.ParentCommand("notify", "Manage notifications about problems (add, ls, rm, test)",
		a.notifyAddCommand(), a.notifyListCommand(), a.notifyRemoveCommand(), a.notifyTestCommand())
}

func (a Commands) notifyAddCommand() *cobra.Command {
	var name, format, file string
	cmd := &cobra.Command{
		Use: "add [URL]", Short: "Send notifications to a webhook, Slack, Discord or ntfy", Long: notifyAddHelp, Args: cobra.MaximumNArgs(1),
		Example: "  orchctl notify add https://ntfy.sh/TOPIC\n  orchctl notify add --name ops < slack-url.txt\n" +
			"  orchctl notify add --format heartbeat --url-file ping-url.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			address, err := a.readNotifyURL(args, file, cmd.InOrStdin())
			if err != nil {
				return err
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				added, err := c.AddNotifyTarget(ctx, api.NotifyRequest{URL: address, Name: name, Format: fsm.NotifyFormat(format)})
				if err != nil {
					return err
				}

				return a.Print(added, func(w io.Writer) {
					cli.Fprintf(w, "added target %s with format %s; try it with 'orchctl notify test %[1]s'\n", added.Name, added.Format)
					if added.SigningSecret != "" {
						cli.Fprintf(w, "signing secret, shown only now: %s\n", added.SigningSecret)
					}
				})
			})
		},
	}

	cmd.Flags().StringVar(&name, "name", "", "Name of the target (default: its format)")
	cmd.Flags().StringVar(&format, "format", "", "Format: json, slack, discord, ntfy or heartbeat (default: detected from the URL)")
	cmd.Flags().StringVar(&file, "url-file", "", "File with the URL (- for stdin)")
	return cmd
}

func (a Commands) readNotifyURL(args []string, file string, stdin io.Reader) (string, error) {
	switch {
	case len(args) == 1 && file != "":
		return "", errors.New("give the URL either as an argument or with --url-file")
	case len(args) == 1 && args[0] != "-":
		return args[0], nil
	}
	address, err := cli.PromptSecret(file, stdin, a.Stderr, "URL")
	if err != nil {
		return "", fmt.Errorf("read the URL: %w", err)
	}
	if !utf8.ValidString(address) {
		return "", errors.New("the URL is not UTF-8 text: save the file as UTF-8")
	}
	if address = strings.TrimSpace(textfile.TrimBOM(address)); address == "" {
		return "", errors.New("the URL is empty: pass it as an argument, on stdin or with --url-file")
	}
	return address, nil
}

func (a Commands) notifyListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the notification targets and their delivery status", Args: cobra.NoArgs,
		Example: "  orchctl notify ls",
		RunE:    cli.Show(a.Session, (*api.Client).NotifyTargets, notifyTable),
	}
}

func notifyTable(w io.Writer, list []api.NotifyTargetInfo) {
	if len(list) == 0 {
		fmt.Fprintln(w, "No notification targets: add one with 'orchctl notify add URL'.")
		return
	}
	fmt.Fprintln(w, "NAME\tFORMAT\tLAST NOTIFIED\tWAITING\tDROPPED\tERROR")
	for _, t := range list {
		if t.Error != "" {
			t.Error += " (since " + cli.FormatTime(t.FailingSince) + ")"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\n", t.Name, t.Format, cli.FormatTime(t.DeliveredAt), t.Waiting, t.Dropped, cli.OrDash(t.Error))
	}
}

func (a Commands) notifyRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Aliases: []string{"remove"}, Short: "Remove a notification target", Args: cobra.ExactArgs(1),
		Example: "  orchctl notify rm slack",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			if err := c.RemoveNotifyTarget(ctx, args[0]); err != nil {
				return err
			}
			return a.PrintResult(map[string]string{"removed": args[0]}, "removed target %s", args[0])
		}),
	}
}

func (a Commands) notifyTestCommand() *cobra.Command {
	return &cobra.Command{
		Use: "test [NAME]", Short: "Send a test message to one target, or to all", Args: cobra.MaximumNArgs(1),
		Example: "  orchctl notify test\n  orchctl notify test slack",
		RunE: func(cmd *cobra.Command, names []string) error {
			return a.WithSlowClient(cmd, notifyTestWait, func(ctx context.Context, c *api.Client) error {
				if len(names) == 0 {
					list, err := c.NotifyTargets(ctx)
					if err != nil {
						return err
					}
					for _, t := range list {
						names = append(names, t.Name)
					}
				}

				return a.testNotifyTargets(ctx, c, names)
			})
		},
	}
}

func (a Commands) testNotifyTargets(ctx context.Context, c *api.Client, names []string) error {
	if len(names) == 0 {
		return errors.New("there are no notification targets: add one with 'orchctl notify add URL'")
	}

	results, errs := make([]api.NotifyTestResult, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { results[i], errs[i] = c.TestNotifyTarget(ctx, name) })
	}
	wg.Wait()

	if err := errors.Join(errs...); err != nil {
		return err
	}

	err := a.Print(results, func(w io.Writer) {
		for _, r := range results {
			if r.Error == "" {
				cli.Fprintf(w, "%s\tdelivered from %s\n", r.Name, r.Node)
			} else {
				cli.Fprintf(w, "%s\tfailed from %s: %s\n", r.Name, r.Node, r.Error)
			}
		}
	})
	if err == nil && slices.ContainsFunc(results, func(r api.NotifyTestResult) bool { return r.Error != "" }) {
		err = errors.New("a test message was not delivered: fix the target, or remove it and add its correct URL")
	}

	return err
}
