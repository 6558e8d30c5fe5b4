// Command orchaws forms a cluster from EC2 instances automatically. It runs next to orchd and
// controls it as an operator would. It is the only binary that queries EC2.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"orch/agent/host/systemd"
	"orch/agent/lib/manpage"
	"orch/cmd/orchaws/autojoin"
	"orch/cmd/orchaws/aws"
)

// version is set at build time (-ldflags -X).
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "orchaws:", strings.ReplaceAll(err.Error(), "\n", "\norchaws: "))
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	s := defaultSettings()
	root := &cobra.Command{
		Use:   "orchaws",
		Short: "Form an orch cluster from EC2 instances automatically",
		Long: `Form an orch cluster from EC2 instances automatically.

orchaws runs next to orchd on each instance. The first instance to write an auto-join record to
the bucket creates the cluster, and the others join it. The leader keeps the record up to date,
removes nodes whose instances are terminated, and moves the cluster's Elastic IPs away from nodes
that do not serve requests. It also sets up the backup repository that deploy/aws has created. Run
'systemctl status orchaws' to see what it is doing or waiting for.`,
		Example: `  orchaws            # as the systemd unit runs it
  orchaws restore    # after the disks of all nodes are lost`,
		Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true, Version: version,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Name() == "man" {
				return nil
			}
			return s.loadAndValidate(cmd.Flags().Changed("config"))
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return runAutoJoin(cmd.Context(), s, stderr) },
	}

	root.CompletionOptions.DisableDefaultCmd = true
	f := root.PersistentFlags()
	f.StringVar(&s.File, "config", s.File, "read settings from this YAML file, such as notices: s3://…")
	f.StringVar(&s.Notices, "notices", "",
		"bucket in which nodes discover each other: s3://BUCKET?region=REGION; keep it private, because it contains keys")
	f.StringVar(&s.Snapshots, "snapshots", "", "where restore looks for snapshots; the same value as orchd's --snapshot-to")
	f.StringVar(&s.Socket, "socket", s.Socket, "path of orchd's socket")
	f.StringVar(&s.DataDir, "data-dir", s.DataDir, "path of orchd's data directory")
	f.StringVar(&s.Acts, "acts", "", "directory to build the acts image from (default ../lib/orch/acts, relative to this binary)")

	f.DurationVar(&s.Patience, "patience", s.Patience,
		"how long to wait for another node to create the cluster before assuming that it has failed")
	root.AddCommand(restoreCmd(s, stdout), actsCmd(s, stdout), manpage.Command("8"))
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

// pollInterval is the time between passes. On average, a booted instance waits half of it for each
// step.
const pollInterval = 4 * time.Second

func runAutoJoin(ctx context.Context, s *settings, stderr io.Writer) error {
	log := slog.New(slog.NewTextHandler(stderr, nil))
	bucket, err := aws.OpenBucket(ctx, s.Notices)
	if err != nil {
		return err
	}

	instances, err := aws.OpenInstances(ctx, s.region)
	if err != nil {
		return err
	}

	node := newLocalNode(s, log)
	defer node.Close()

	systemd.Ready("starting")
	defer systemd.Stopping()

	controller := autojoin.New(autojoin.Config{
		Interval:    min(pollInterval, s.Patience/4),
		PeerTimeout: s.Patience,
		Logger:      log,
		SetStatus:   systemd.Status,
	}, bucket, node, node, ec2Cloud{instances})

	elasticIPs, acts := newMovableAddresses(s, instances), actsDeployer{settings: s, node: node, bucket: bucket, log: log}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return controller.Run(ctx) })
	group.Go(func() error { return newFailoverUpdater(elasticIPs, node, log).Run(ctx) })
	group.Go(func() error { return maintainSecondaryAddresses(ctx, elasticIPs, node, instances, log) })
	group.Go(func() error { return acts.run(ctx) })
	group.Go(func() error { return (&backupSetup{node: node, bucket: bucket, log: log}).run(ctx) })
	return group.Wait()
}

// ec2Cloud gives auto-join the state of the other instances.
type ec2Cloud struct{ *aws.Instances }

func (ec2Cloud) Probe(ctx context.Context, addr, token string) error {
	return probeNode(ctx, addr, token)
}

var errNoNotices = errors.New("--notices is required: name the bucket in which nodes discover each other, or add 'notices: s3://BUCKET?region=REGION' to the --config file")
