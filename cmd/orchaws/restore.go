package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/cluster/snapshot"
	"orch/cmd/orchaws/autojoin"
	"orch/cmd/orchaws/aws"
)

func restoreCmd(s *settings, stdout io.Writer) *cobra.Command {
	var yes, empty bool
	cmd := &cobra.Command{
		Use: "restore", Short: "Create a new cluster from the newest snapshot after all disks are lost", Args: cobra.NoArgs,
		Long: `Create a new cluster from the newest snapshot after the disks of all nodes are lost.

Run this on one of the new instances; the others join automatically. It fails if a node of the old
cluster still responds. If the old instances are only stopped, start them instead, and nothing is
lost. It is safe to repeat the command until it succeeds.`,
		Example: "  sudo orchaws restore\n  sudo orchaws restore --empty     # start without a snapshot",
		RunE: func(cmd *cobra.Command, _ []string) error {
			r := restorer{settings: s, out: stdout, node: newLocalNode(s, slog.New(slog.DiscardHandler))}
			defer r.node.Close()

			return r.run(cmd.Context(), empty, func(prompt string) error {
				if yes {
					return nil
				}
				fmt.Fprintf(stdout, "%s [y/N] ", prompt)
				line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
				if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
					return errors.New("cancelled; use --yes to skip the confirmation")
				}
				return nil
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&empty, "empty", false, "create an empty cluster instead of restoring a snapshot")
	return cmd
}

type restorer struct {
	settings *settings
	out      io.Writer
	node     *localNode
	bucket   *aws.Bucket
}

func (r *restorer) run(ctx context.Context, empty bool, confirm func(string) error) (err error) {
	if r.bucket, err = aws.OpenBucket(ctx, r.settings.Notices); err != nil {
		return err
	}

	local, err := r.node.ReadStatus(ctx)
	if err != nil {
		return err
	}

	newest, err := autojoin.Newest(ctx, r.bucket, 1)
	if err != nil {
		return err
	}

	old, err := autojoin.ReadRecord(ctx, r.bucket, newest.Restores)
	if err != nil {
		return err
	}

	if resuming := old.Number > 0 && (newest.Cluster == local.Cluster || newest.Creator == local.Node); !resuming {
		if local.Cluster != "" {
			return fmt.Errorf("this node is already in cluster %s: run 'orchctl snapshot restore FILE' to restore into it", local.Cluster)
		}
		if old, err = r.findLostCluster(ctx, newest.Number, empty); err != nil {
			return err
		}
		if err := confirm(fmt.Sprintf("No node of cluster %s responds. Are the disks of all its nodes lost, and should this node create a new cluster?", old.Cluster)); err != nil {
			return err
		}

		if err := autojoin.Claim(ctx, r.bucket, newest, local.Node, old.Number); errors.Is(err, fs.ErrExist) {
			return errors.New("another node is creating a cluster right now: run this command again in a minute")
		} else if err != nil {
			return err
		}
	}

	if err := r.waitForLeader(ctx); err != nil || empty {
		return err
	}

	return r.restoreSnapshot(ctx, old)
}

// findLostCluster searches backwards for the newest cluster that has a snapshot, or just the newest
// cluster if empty is set. It fails if one of the nodes still responds.
func (r *restorer) findLostCluster(ctx context.Context, from int, empty bool) (autojoin.Record, error) {
	for number := from; number > 0; number-- {
		record, err := autojoin.ReadRecord(ctx, r.bucket, number)
		if err != nil {
			return record, err
		}
		if record.Cluster == "" {
			continue
		}

		for _, p := range record.Nodes {
			if probeNode(ctx, p.Addr, record.Token) == nil {
				return record, fmt.Errorf("cluster %s is not lost: node %s at %s still responds; on that node, run 'orchctl status' to see what is missing, or 'orchctl recover' to rebuild the cluster from the remaining nodes", record.Cluster, p.ID, p.Addr)
			}
		}

		if empty {
			return record, nil
		}
		if file, err := r.newestSnapshot(ctx, record.Cluster); err != nil || file != "" {
			return record, err
		}
	}

	return autojoin.Record{}, fmt.Errorf("%s has no snapshot of any cluster recorded in %s: run 'orchaws restore --empty' to create an empty cluster", r.settings.Snapshots, r.settings.Notices)
}

// newestSnapshot returns the name of a cluster's newest snapshot, or "" if it has none.
func (r *restorer) newestSnapshot(ctx context.Context, cluster string) (string, error) {
	if r.settings.Snapshots == "" {
		return "", errors.New("--snapshots is required: set it to the value of orchd's --snapshot-to")
	}
	dest, err := snapshot.OpenDestination(ctx, r.settings.Snapshots)
	if err != nil {
		return "", err
	}
	names, err := dest.List(ctx, cluster, time.Now())
	if err != nil || len(names) == 0 {
		return "", err
	}
	return names[len(names)-1], nil
}

// bootstrapTimeout is how long orchaws.service gets to create the cluster that restore has claimed.
const bootstrapTimeout = 3 * time.Minute

// waitForLeader waits until this node is in a cluster that has a leader. The running
// orchaws.service creates that cluster in the usual way.
func (r *restorer) waitForLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	fmt.Fprintln(r.out, "Waiting for orchaws.service to create the cluster …")
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		local, err := r.node.ReadStatus(ctx)
		if err == nil && local.Leader != "" {
			fmt.Fprintf(r.out, "This node is in cluster %s; the other nodes will join automatically.\n", local.Cluster)
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.New("this node is not in a cluster yet: run 'systemctl status orchaws' to check that the service is running and see what it is waiting for, then run this command again")
		}
	}
}

// restoreSnapshot restores the old cluster's newest snapshot. It runs orchctl for that, because
// orchctl describes the snapshot's contents.
func (r *restorer) restoreSnapshot(ctx context.Context, old autojoin.Record) error {
	name, err := r.newestSnapshot(ctx, old.Cluster)
	if err == nil && name == "" {
		err = fmt.Errorf("no snapshot of cluster %s found", old.Cluster)
	}
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "orchaws") // mode 0700
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	text, err := r.fetchSnapshot(ctx, name)
	if err != nil {
		return err
	}

	file, key := filepath.Join(dir, name), filepath.Join(dir, "cluster.key")
	if err := errors.Join(os.WriteFile(file, text, 0o600), os.WriteFile(key, []byte(old.Key), 0o600)); err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "orchctl", "--addr", r.settings.Socket, "snapshot", "restore", file, "--cluster-key", key, "--yes")
	cmd.Stdout, cmd.Stderr = r.out, r.out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("orchctl snapshot restore: %w: fix the reported problem, then run this command again", err)
	}

	return nil
}

func (r *restorer) fetchSnapshot(ctx context.Context, name string) ([]byte, error) {
	dest, err := snapshot.OpenDestination(ctx, r.settings.Snapshots)
	if err != nil {
		return nil, fmt.Errorf("--snapshots: %w", err)
	}
	return dest.Read(ctx, name)
}
