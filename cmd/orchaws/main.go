// Command orchaws has the machines of an AWS account make one cluster by themselves. It runs
// beside orchd, which it steers as an operator would, and is the one program that asks AWS
// about machines.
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

	"orch/agent/aws"
	"orch/agent/gather"
	"orch/agent/systemd"
	"orch/cmd/manual"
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
		Short: "Have machines on AWS make one cluster by themselves",
		Long: `Have machines on AWS make one cluster by themselves.

It runs beside orchd on each machine. The first one that puts a notice into a bucket makes the
cluster, the others join it; who leads the cluster keeps the notice true, takes nodes out whose
instances are terminated, and moves Elastic IPs of the cluster away from those that take no
requests. 'systemctl status orchaws' says what it does or waits for.`,
		Example: `  orchaws                # as its unit does
  orchaws restore        # when the disks of all machines are lost`,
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
	f.StringVar(&s.File, "config", s.File, "file with these settings, a line each: notices: s3://…")
	f.StringVar(&s.Notices, "notices", "", "bucket that the machines find each other by: s3://BUCKET?region=REGION; for nobody else, there are keys in it")
	f.StringVar(&s.Snapshots, "snapshots", "", "where orchd keeps files of the cluster's state, as its --snapshot-to says: for restore")
	f.StringVar(&s.Socket, "socket", s.Socket, "path of orchd's socket")
	f.StringVar(&s.DataDir, "data-dir", s.DataDir, "folder of orchd's data")
	f.StringVar(&s.Acts, "acts", "", "folder that the image of acts is built from (default ../lib/orch/acts, from where this program is)")
	f.DurationVar(&s.Patience, "patience", s.Patience, "how long another machine may take to make the cluster, until it is taken for dead")
	root.AddCommand(restoreCmd(s, stdout), actsCmd(s, stdout), manual.Command("8"))
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return root.ExecuteContext(ctx)
}

// pollInterval between two passes: a machine that has booted waits half of it for the next step.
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
	systemd.Ready("begins")
	defer systemd.Stopping()
	g := gather.New(gather.Config{Interval: min(pollInterval, s.Patience/4), Patience: s.Patience, Logger: log, Say: systemd.Status}, bucket, node, node, ec2Machines{instances})
	elasticIPs, acts := newMovableAddresses(s, instances), actsDeployer{settings: s, node: node, bucket: bucket, log: log}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return g.Run(ctx) })
	group.Go(func() error { return newFailoverUpdater(elasticIPs, node, log).Run(ctx) })
	group.Go(func() error { return maintainSecondaryAddresses(ctx, elasticIPs, node, instances, log) })
	group.Go(func() error { return acts.run(ctx) })
	return group.Wait()
}

// ec2Machines are what can be known of the others from here.
type ec2Machines struct{ *aws.Instances }

func (ec2Machines) Answers(ctx context.Context, addr, token string) error {
	return probeNode(ctx, addr, token)
}

var errNoNotices = errors.New("--notices: name the bucket that the machines find each other by, or write 'notices: s3://BUCKET?region=REGION' into the file of --config")
