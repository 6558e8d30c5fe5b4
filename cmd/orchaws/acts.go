package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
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
	"go.yaml.in/yaml/v3"

	"orch/cmd/orchaws/autojoin"
	"orch/cmd/orchaws/aws"
)

// Objects in the bucket of the auto-join records. The first one contains passwords.
const (
	actsFile        = "acts.yaml"    // service spec written by deploy/aws
	actsAppliedFile = "acts.applied" // digest of the spec that was last applied, or is being applied
	// actsACMEFile names the ACME server that issues the certificate. Without it, none is
	// requested.
	actsACMEFile = "acts.https"
)

const (
	// applyTimeout limits the image build and the apply, which waits for healthy containers.
	applyTimeout = 10 * time.Minute
	// idleInterval is the polling interval when there is nothing to do. Each pass makes two S3
	// requests.
	idleInterval = time.Minute
)

// actsDeployer deploys acts with the database and bucket that all nodes share.
type actsDeployer struct {
	*settings
	node        *localNode
	bucket      *aws.Bucket
	log         *slog.Logger
	lastMessage string
}

func actsCmd(s *settings, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "acts", Short: "Deploy acts with the database and bucket created by deploy/aws", Args: cobra.NoArgs,
		Long: `Deploy acts with the database and bucket created by deploy/aws.

A new cluster does this automatically. If the cluster already had services, run this command on
any node. Data that acts has stored on the nodes' disks is not migrated.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.DiscardHandler)
			deployer := &actsDeployer{settings: s, node: newLocalNode(s, log), log: log}
			defer deployer.node.Close()

			var err error
			if deployer.bucket, err = aws.OpenBucket(cmd.Context(), s.Notices); err != nil {
				return err
			}

			file, acmeServer, err := deployer.readSpec(cmd.Context())
			if errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s has no %s: set the module variable acts to true and run 'tofu apply'", s.Notices, actsFile)
			}
			if err != nil {
				return err
			}

			output, err := deployer.adopt(cmd.Context(), file, acmeServer)
			fmt.Fprint(stdout, output)
			return err
		},
	}
}

// run applies the spec, and applies it again whenever it changes.
func (d *actsDeployer) run(ctx context.Context) error {
	for {
		wait, err := d.reconcile(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			d.logOnce(slog.LevelWarn, "failed to apply "+actsFile+"; retrying: "+err.Error())
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

func (d *actsDeployer) reconcile(ctx context.Context) (time.Duration, error) {
	local, err := d.node.ReadStatus(ctx)
	if err != nil || local.Cluster == "" || local.Leader != local.Node {
		return 2 * pollInterval, nil // only the leader deploys; auto-join reports why there is none
	}

	file, acmeServer, err := d.readSpec(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		return idleInterval, nil
	}
	if err != nil {
		return pollInterval, err
	}

	applied, err := d.bucket.ReadObject(ctx, actsAppliedFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return pollInterval, err
	}
	if string(applied) == specDigest(file, acmeServer) {
		return idleInterval, nil
	}

	if len(applied) == 0 {
		if local.Services > 0 {
			d.logOnce(slog.LevelInfo, "not deploying acts because the cluster already has services; run 'orchaws acts' to deploy it")
			return idleInterval, nil
		}

		// Auto-join never abandons a cluster that has a service, so wait until this cluster is
		// final.
		if record, err := autojoin.Newest(ctx, d.bucket, 1); err != nil || record.Cluster != local.Cluster || !record.Settled {
			if len(local.Nodes) < 3 {
				d.logOnce(slog.LevelInfo, fmt.Sprintf("waiting for three nodes before deploying acts (%d joined); if 'tofu apply' could not create an instance, check the account's vCPU quota", len(local.Nodes)))
			}
			return pollInterval, err
		}
	}

	if _, err := d.adopt(ctx, file, acmeServer); err != nil {
		return 2 * pollInterval, err
	}

	d.logOnce(slog.LevelInfo, "acts is deployed")
	return idleInterval, nil
}

func specDigest(file []byte, acmeServer string) string {
	sum := sha256.Sum256([]byte(string(file) + "\n" + acmeServer))
	return hex.EncodeToString(sum[:])
}

// adopt applies the spec and records that the module manages acts from now on. The record is
// written first, so that after an interruption the next leader continues instead of mistaking acts
// for a user's own service.
func (d *actsDeployer) adopt(ctx context.Context, file []byte, acmeServer string) (output string, err error) {
	if err := d.bucket.WriteObject(ctx, actsAppliedFile, []byte("begun "+specDigest(file, acmeServer))); err != nil {
		return "", err
	}
	if output, err = d.apply(ctx, file, acmeServer); err != nil {
		return output, err
	}
	return output, d.bucket.WriteObject(ctx, actsAppliedFile, []byte(specDigest(file, acmeServer)))
}

func (d *actsDeployer) readSpec(ctx context.Context) (file []byte, acmeServer string, err error) {
	if file, err = d.bucket.ReadObject(ctx, actsFile); err != nil {
		return nil, "", err
	}
	text, err := d.bucket.ReadObject(ctx, actsACMEFile)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return file, strings.TrimSpace(string(text)), err
}

// apply builds the image, which the cluster distributes to the other nodes, and applies the spec.
// It runs orchctl for that, because orchctl explains errors well.
func (d *actsDeployer) apply(ctx context.Context, file []byte, acmeServer string) (output string, err error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()

	var spec struct{ Image string }
	if err := yaml.Unmarshal(file, &spec); err != nil || spec.Image == "" {
		return "", fmt.Errorf("%s in %s is not a valid service spec: run 'tofu apply' to recreate it", actsFile, d.Notices)
	}

	dir, err := os.MkdirTemp("", "orchaws") // mode 0700
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)

	// buildx writes to Docker's configuration directory, and the unit hides the home directories.
	// If the build fails, the image may still exist here or in a registry.
	buildErr := runCommand(ctx, "env", "DOCKER_CONFIG="+filepath.Join(dir, "docker"), "docker", "build", "-q", "-t", spec.Image, d.Acts)
	path := filepath.Join(dir, actsFile)
	if err := os.WriteFile(path, file, 0o600); err != nil {
		return "", err
	}

	output, err = d.orchctl(ctx, "apply", "-f", path, "--yes")
	if err != nil {
		return output, errors.Join(buildErr, err)
	}
	if acmeServer == "" {
		return output, nil
	}

	certOutput, err := d.orchctl(ctx, "cert", "auto", acmeServer, "--agree") // configuring the ACME server implies accepting its terms
	return output + certOutput, err
}

func (d *actsDeployer) orchctl(ctx context.Context, args ...string) (output string, err error) {
	out, err := exec.CommandContext(ctx, "orchctl", append([]string{"--addr", d.Socket}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("orchctl %s: %w: %s", args[0], err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// logOnce logs a message unless it repeats the previous one.
func (d *actsDeployer) logOnce(level slog.Level, message string) {
	if message != d.lastMessage {
		d.lastMessage = message
		d.log.Log(context.Background(), level, message)
	}
}
