package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
)

// Commands creates the commands of this package.
type Commands struct {
	*cli.Session
	Connector *connection.Connector
}

// Setup returns 'orchctl setup'.
func (a Commands) Setup() *cobra.Command {
	cfg := Config{Progress: a.Stderr, Login: a.loginThroughSSH}
	cmd := &cobra.Command{
		Use: "setup USER@HOST…", Short: "Install, extend or upgrade a cluster over ssh", Args: cobra.MinimumNArgs(1),
		Long: `Install, extend or upgrade a cluster over ssh, and log in to it.

setup checks all machines first, and changes nothing if one has a problem. Then it installs
orch on new machines, with Docker and restic if they are missing, and joins them to the cluster of
the first machine, which it creates if necessary. Nodes with an older release are upgraded one at
a time. A release before 1.0.0 has to be stopped on all nodes first, and setup starts them again.
If setup is interrupted, run it again.

It uses your ssh, with its keys and configuration. USER is root or can use sudo without a
password. Later commands also connect through ssh, so no other port has to be open to you.`,
		Example: "  orchctl setup root@a root@b root@c\n  orchctl setup root@a ssh://admin@d:2222 --packages ~/orch/dist",
		RunE: func(cmd *cobra.Command, args []string) error {
			if a.Connector.Addr != "" || a.Connector.Context != "" {
				return fmt.Errorf("--addr and --context do not apply to setup: the first machine, %s, determines the cluster", args[0])
			}
			cfg.Targets = args
			c, err := Run(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return a.printSetupResult(cmd.Context(), c)
		},
	}

	f := cmd.Flags()
	f.StringVar(&cfg.Packages, "packages", "", "Directory with the packages (default: that of orchctl if it has some, or else dist)")
	f.StringVar(&cfg.WireGuard, "wireguard", "auto", "Encrypt requests between nodes: on, off, or auto if their addresses are public")
	f.StringToStringVar(&cfg.NodeAddrs, "node-addr", nil,
		"HOST=IP: address at which the other nodes reach a new machine, on a private network or behind 1:1 NAT (repeatable)")
	f.DurationVar(&cfg.Wait, "wait", 2*time.Minute, "How long to wait for each node to become healthy")
	return cmd
}

func (a Commands) printSetupResult(ctx context.Context, c Cluster) error {
	b := a.Connector.ActiveBundle
	text := fmt.Sprintf("\nCluster %s is healthy and has %s. You are logged in with context %s until %s.\n",
		b.ClusterID, cli.Plural(len(c.Status.Nodes), "node"), b.Context, b.Until.Local().Format(time.DateOnly))
	switch {
	case c.WireGuard:
		text += "Requests between nodes are encrypted with WireGuard.\n"
	case c.Public:
		text += "Warning: requests between nodes cross public addresses in plain text. Run 'orchctl wireguard on'.\n"
	case len(c.Status.Nodes) > 1:
		text += "Requests between nodes are not encrypted. If others share their private network, run 'orchctl wireguard on'.\n"
	}

	text += "\nNext:\n\n"
	if exe, err := os.Executable(); err == nil {
		text += aliasHint(exe)
	}

	local, _ := cli.FindLocalNode(ctx)
	if local != nil {
		local.Close()
	}

	if a.Connector.BundleText != "" {
		text += "  unset " + connection.BundleVariable + "   # it overrides the context\n"
	}
	if local != nil || os.Getenv("ORCH_CONTEXT") != "" || os.Getenv("ORCH_ADDR") != "" {
		text += "  export ORCH_ADDR= ORCH_CONTEXT=" + b.Context + "   # otherwise orchctl may use another cluster\n"
	}
	if !c.Status.Upgrade.Finished() {
		text += "  orchctl upgrade                 # show what remains of the upgrade\n"
	}

	text += applyHint(c.ComposeTargets)
	text += `  orchctl cert auto letsencrypt   # turn on HTTPS, once your DNS names point to the machines
  orchctl ui                      # open the dashboard`
	return a.PrintResult(map[string]any{"cluster_id": b.ClusterID, "context": b.Context, "nodes": c.Status.Nodes, "wireguard": c.WireGuard},
		"%s", text)
}

// applyHint returns the line with the first deployment. Where Compose runs, a plain apply would start without its data.
func applyHint(composeTargets []string) string {
	if len(composeTargets) == 0 {
		return "  orchctl apply                   # run the Compose file in the current directory\n"
	}

	return "  orchctl apply --take-over       # move a Compose application with its data (docs/move-from-compose.md);\n" +
		"                                  # run it in the application's directory on " +
		strings.Join(composeTargets, " or ") + "\n"
}

// aliasHint returns a line that makes the name orchctl run exe, or "" if it does so already. In a
// clone, orchctl is not in PATH, and the next command runs in another directory.
func aliasHint(exe string) string {
	if found, err := exec.LookPath("orchctl"); err == nil && cli.SameFile(found, exe) {
		return ""
	}
	if !plainPath.MatchString(exe) {
		quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
		exe = quote(quote(exe)) // the shell parses an alias when it is defined, and again when it is used
	}
	return "  alias orchctl=" + exe + "   # or copy it to a directory in your PATH\n"
}

var plainPath = regexp.MustCompile(`^[\w./+-]+$`)
