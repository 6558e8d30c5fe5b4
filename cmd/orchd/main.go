// Command orchd is the node daemon. It builds an agent.Config from its flags and runs the node
// until SIGTERM or SIGINT. Containers keep running after it exits.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"orch/agent"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/host/handover"
	"orch/agent/host/systemd"
	"orch/proxy"
)

// version is set at build time (-ldflags -X).
var version = "dev"

func main() {
	syscall.Umask(syscall.Umask(0o077) | 0o022) // never create files that group or others can write
	os.Setenv("AWS_ECR_DISABLE_CACHE", "true")  // keep registry tokens off the disk
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		printError(os.Stderr, err)
		os.Exit(exitCode(err))
	}
}

func printError(w io.Writer, err error) {
	fmt.Fprintln(w, "orchd:", strings.ReplaceAll(err.Error(), "\n", "\norchd: "))
}

// exitNoPredecessor tells the package's postinstall.sh that a reload needs a restart instead. It is EX_UNAVAILABLE.
const exitNoPredecessor = 69

func exitCode(err error) int {
	if errors.Is(err, handover.ErrNoPredecessor) {
		return exitNoPredecessor
	}
	return 1
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	root := rootCommand(stdout, stderr)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

func rootCommand(stdout, stderr io.Writer) *cobra.Command {
	cfg := agent.Default()
	cfg.Version = version

	var level, format string
	root := &cobra.Command{
		Use:   "orchd",
		Short: "Run an orch node: consensus, membership, containers and the proxy",
		Example: `  orchd --node-id n1 --addr 127.0.0.1 --data-dir /var/lib/orchd
  orchctl init                    # once, on the first node
  orchctl join 127.0.0.1:7480     # on every other node`,
		Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := newLogger(stderr, level, format)
			if err != nil {
				return err
			}

			handover.WaitForParent()
			spawner := handover.FindSpawner()
			if cfg.TakeOver && spawner == nil { // the new process must be a child of the service manager
				return handover.Spawn(cmd.Context())
			}

			if !cmd.Flags().Changed("node-id") { // the host name may have changed
				cfg.NodeID = cmp.Or(datadir.StoredNodeID(cfg.DataDir), cfg.NodeID)
			}

			cfg.Logger = log
			cfg.Started = spawner.ReportReady
			cfg.StartFailed = func(old *handover.Predecessor, cause error) error {
				printError(stderr, cause)
				log.Warn("failed to start, so the previous orchd takes over again")
				return handBack(cmd.Context(), old, cfg.Socket, spawner)
			}
			cfg.Watchdog = watchdogConfig(format)
			cfg.AllowReboot = os.Getenv("ORCHD_ALLOW_REBOOT") == "yes"
			cfg.Sockets = systemd.InheritedSockets()
			proxy.Tune()

			err = runNode(cmd.Context(), cfg.Complete())
			if errors.Is(err, handover.ErrNoPredecessor) {
				spawner.ReportNoPredecessor()
			}
			return err
		},
	}

	addNodeFlags(root, &cfg)
	addProxyFlags(root, &cfg.Requests)
	root.Flags().StringVar(&level, "log-level", "info", "Minimum log level: debug, info, warn or error")
	root.Flags().BoolVar(&cfg.TakeOver, "relieve", false,
		"Take over from this node's running orchd, which exits after its last connection closes (for a service manager's reload)")
	root.Flags().StringVar(&format, "log-format", "text", "Log format: text, json, or journal (for systemd, without timestamps)")
	root.AddCommand(checkEngineCommand(&cfg, stdout), purgeCommand(&cfg, stdout), resetCommand(&cfg, stdout))
	root.AddCommand(watchdogCommand(stderr))

	root.AddCommand(volumeHelperCommand(), restoreHelperCommand(), manCommand(), &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		Run: func(*cobra.Command, []string) { fmt.Fprintln(stdout, version) },
	})

	root.SetUsageFunc(printUsage)
	return root
}

// runNode runs the node, and runs it again if it asks for that. Under systemd the process exits instead, because
// systemd restarts it and has its public sockets.
func runNode(ctx context.Context, cfg agent.Config) error {
	for {
		restart := false
		cfg.RequestRestart = func() { restart = !systemd.Supervised() }
		cfg.Registry = prometheus.NewRegistry()
		cfg.Registry.MustRegister(collectors.NewGoCollector(),
			collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

		if err := agent.Run(ctx, cfg); err != nil || !restart || ctx.Err() != nil {
			return err
		}
		cfg.TakeOver, cfg.Sockets = false, nil // they were for the first run
	}
}

// handBack keeps the previous release running after a failed reload, and then lets the reload fail.
func handBack(ctx context.Context, old *handover.Predecessor, socket string, spawner *handover.Spawner) error {
	l, err := auth.ListenSocket(socket+handover.SocketSuffix, "")
	if err != nil {
		return err
	}
	return old.HandBack(ctx, l, spawner.ReportFailure)
}

func checkEngineCommand(cfg *agent.Config, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "check-engine", Short: "Check that the container engine is responding", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := agent.CheckEngine(cmd.Context(), *cfg); err != nil {
				return err
			}
			fmt.Fprintln(stdout, cfg.Engine, "is responding")
			return nil
		},
	}
}

func purgeCommand(cfg *agent.Config, stdout io.Writer) *cobra.Command {
	var keepImages bool
	cmd := &cobra.Command{
		Use: "purge", Short: "Remove all of this node's containers, images and iptables rules", Args: cobra.NoArgs,
		Long: `Kill and remove all of this node's containers, and remove the cluster's images and its iptables rules.

orchd must not be running. The node's identity is read from the data directory. Pass the same
--data-dir, --engine and --process-image that orchd was started with.`,
		Example: "  orchd purge\n  orchd purge --data-dir /var/lib/orchd/left-fd59c3aa-1234567",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("node-id") {
				cfg.NodeID = "" // use the ID stored in the data directory
			}

			purge := agent.Purge
			if keepImages {
				purge = agent.PurgeExceptImages
			}

			node, n, err := purge(cmd.Context(), cfg.Complete())
			if err != nil {
				return err
			}
			if node == "" {
				fmt.Fprintf(stdout,
					"nothing was removed: %s is not the data directory of a cluster member (select another with --data-dir)\n", cfg.DataDir)
				return nil
			}

			noun := "containers"
			if n == 1 {
				noun = "container"
			}
			fmt.Fprintf(stdout, "removed %d %s of node %s\n", n, noun, node)
			return nil
		},
	}

	cmd.Flags().BoolVar(&keepImages, "keep-images", false, "Keep the cluster's images, so that the node can start again")
	return cmd
}

func newLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("--log-level %q: expected debug, info, warn or error", level)
	}
	switch opts := (&slog.HandlerOptions{Level: l}); format {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, opts)), nil
	case "journal":
		return slog.New(newJournalHandler(w, opts)), nil
	}
	return nil, errors.New("--log-format " + format + ": expected text, json or journal")
}
