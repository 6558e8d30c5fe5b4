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

	"orch/agent/aws"
	"orch/agent/backup"
	"orch/agent/gather"
)

func restoreCmd(s *settings, stdout io.Writer) *cobra.Command {
	var yes, empty bool
	cmd := &cobra.Command{
		Use: "restore", Short: "Make a new cluster of the newest snapshot, when the disks of all machines are lost", Args: cobra.NoArgs,
		Long: `Make a new cluster of the newest snapshot, when the disks of all machines are lost.

Type it on one of the new machines; the others join by themselves. It refuses while a node of
the old cluster answers. Where its machines are only stopped, start them instead: nothing is
lost then. It may be repeated until it has succeeded.`,
		Example: "  sudo orchaws restore\n  sudo orchaws restore --empty     # there is no snapshot, or none is wanted",
		RunE: func(cmd *cobra.Command, _ []string) error {
			r := restorer{settings: s, out: stdout, node: newLocalNode(s, slog.New(slog.DiscardHandler))}
			defer r.node.Close()
			return r.run(cmd.Context(), empty, func(what string) error {
				if yes {
					return nil
				}
				fmt.Fprintf(stdout, "%s [y/N] ", what)
				line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
				if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
					return errors.New("nothing was done; --yes does it without asking")
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do it without asking")
	cmd.Flags().BoolVar(&empty, "empty", false, "restore nothing into the new cluster")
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
	local, err := r.node.Look(ctx)
	if err != nil {
		return err
	}
	newest, err := gather.Newest(ctx, r.bucket, 1)
	if err != nil {
		return err
	}
	old, err := gather.ReadNotice(ctx, r.bucket, newest.Restores)
	if err != nil {
		return err
	}
	if begun := old.Number > 0 && (newest.Cluster == local.Cluster || newest.Maker == local.Node); !begun {
		if local.Cluster != "" {
			return fmt.Errorf("this node is in cluster %s: 'orchctl snapshot restore FILE' restores into that", local.Cluster)
		}
		if old, err = r.findLostCluster(ctx, newest.Number, empty); err != nil {
			return err
		}
		if err := confirm(fmt.Sprintf("No node of cluster %s answers. Are the disks of all its machines lost, and shall this one make a new cluster?", old.Cluster)); err != nil {
			return err
		}
		if err := gather.Claim(ctx, r.bucket, newest, local.Node, old.Number); errors.Is(err, fs.ErrExist) {
			return errors.New("another machine makes a cluster at this very moment: give the same line again in a minute")
		} else if err != nil {
			return err
		}
	}
	if err := r.waitForLeader(ctx); err != nil || empty {
		return err
	}
	return r.restoreSnapshot(ctx, old)
}

// findLostCluster goes back to the newest cluster that has a snapshot, if any is wanted, and sees that it
// is lost.
func (r *restorer) findLostCluster(ctx context.Context, from int, empty bool) (gather.Notice, error) {
	for number := from; number > 0; number-- {
		n, err := gather.ReadNotice(ctx, r.bucket, number)
		if err != nil {
			return n, err
		}
		if n.Cluster == "" {
			continue
		}
		for _, p := range n.Nodes {
			if probeNode(ctx, p.Addr, n.Token) == nil {
				return n, fmt.Errorf("cluster %s is not lost: %s at %s is in it; 'orchctl status' there says what is missing, and 'orchctl recover' makes a cluster of what is left", n.Cluster, p.ID, p.Addr)
			}
		}
		if empty {
			return n, nil
		}
		if file, err := r.newestSnapshot(ctx, n.Cluster); err != nil || file != "" {
			return n, err
		}
	}
	return gather.Notice{}, fmt.Errorf("%s has no snapshot of a cluster that %s names: 'orchaws restore --empty' makes a new cluster without", r.settings.Snapshots, r.settings.Notices)
}

// newestSnapshot is the name of a cluster's newest snapshot, empty where it has none.
func (r *restorer) newestSnapshot(ctx context.Context, cluster string) (string, error) {
	if r.settings.Snapshots == "" {
		return "", errors.New("--snapshots: say where the snapshots are, as orchd's --snapshot-to does")
	}
	place, err := backup.OpenPlace(ctx, r.settings.Snapshots)
	if err != nil {
		return "", err
	}
	names, err := place.List(ctx, cluster, time.Now())
	if err != nil || len(names) == 0 {
		return "", err
	}
	return names[len(names)-1], nil
}

// bootstrapTimeout is what the service gets to make the cluster that was claimed for it.
const bootstrapTimeout = 3 * time.Minute

// waitForLeader waits until this node is in a cluster that has a leader. The service beside brings it
// there, as it does on every other day.
func (r *restorer) waitForLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	fmt.Fprintln(r.out, "orchaws.service makes the cluster …")
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		local, err := r.node.Look(ctx)
		if err == nil && local.Leader != "" {
			fmt.Fprintf(r.out, "This node is in cluster %s; the other machines join by themselves.\n", local.Cluster)
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.New("this node is in no cluster yet: does the service run? 'systemctl status orchaws' says what it waits for; then give the same line again")
		}
	}
}

// restoreSnapshot has orchctl restore the file, for it knows how to tell what is in it.
func (r *restorer) restoreSnapshot(ctx context.Context, old gather.Notice) error {
	name, err := r.newestSnapshot(ctx, old.Cluster)
	if err == nil && name == "" {
		err = fmt.Errorf("no snapshot of cluster %s is there", old.Cluster)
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
		return fmt.Errorf("orchctl snapshot restore: %w: mend what it says, then give the same line again", err)
	}
	return nil
}

func (r *restorer) fetchSnapshot(ctx context.Context, name string) ([]byte, error) {
	if filepath.IsAbs(r.settings.Snapshots) {
		return os.ReadFile(filepath.Join(r.settings.Snapshots, name))
	}
	b, err := aws.OpenBucket(ctx, r.settings.Snapshots)
	if err != nil {
		return nil, fmt.Errorf("--snapshots: %w", err)
	}
	return b.ReadName(ctx, name)
}
