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
	"gopkg.in/yaml.v3"

	"orch/agent/aws"
	"orch/agent/gather"
)

// What lies beside the notices: there are passwords in the first.
const (
	actsFile        = "acts.yaml"    // of the service, as deploy/aws has made it
	actsAppliedFile = "acts.applied" // digest of what was applied last, or is being
	// actsACMEFile names the ACME server that is to make its certificate; none where it is not there.
	actsACMEFile = "acts.https"
)

const (
	// applyTimeout bounds an image and an apply, which waits for healthy containers.
	applyTimeout = 10 * time.Minute
	// idleInterval is the interval once there is nothing to do: each pass is two requests to S3.
	idleInterval = time.Minute
)

// actsDeployer has the cluster run acts with the data that all machines share.
type actsDeployer struct {
	*settings
	node        *localNode
	bucket      *aws.Bucket
	log         *slog.Logger
	lastMessage string // last
}

func actsCmd(s *settings, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "acts", Short: "Run acts with the database and the bucket that deploy/aws has made", Args: cobra.NoArgs,
		Long: `Run acts with the database and the bucket that deploy/aws has made.

A new cluster does that by itself. In one that had services before, type it on any machine: what
acts has kept until then on the machines' disks is not taken over.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.DiscardHandler)
			p := &actsDeployer{settings: s, node: newLocalNode(s, log), log: log}
			defer p.node.Close()
			var err error
			if p.bucket, err = aws.OpenBucket(cmd.Context(), s.Notices); err != nil {
				return err
			}
			file, acmeServer, err := p.readSpec(cmd.Context())
			if errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s has no %s: 'tofu apply' puts it there where the module's variable acts is true", s.Notices, actsFile)
			}
			if err != nil {
				return err
			}
			output, err := p.adopt(cmd.Context(), file, acmeServer)
			fmt.Fprint(stdout, output)
			return err
		},
	}
}

// run applies the file once, and again when it has changed.
func (p *actsDeployer) run(ctx context.Context) error {
	for {
		wait, err := p.reconcile(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			p.logOnce(slog.LevelWarn, "failed to apply "+actsFile+"; retrying: "+err.Error())
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *actsDeployer) reconcile(ctx context.Context) (time.Duration, error) {
	local, err := p.node.Look(ctx)
	if err != nil || local.Cluster == "" || local.Leader != local.Node {
		return 2 * pollInterval, nil // the leader does it; why there is none is told beside
	}
	file, acmeServer, err := p.readSpec(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		return idleInterval, nil
	}
	if err != nil {
		return pollInterval, err
	}
	applied, err := p.bucket.ReadName(ctx, actsAppliedFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return pollInterval, err
	}
	if string(applied) == specDigest(file, acmeServer) {
		return idleInterval, nil
	}
	if len(applied) == 0 {
		if local.Services > 0 {
			p.logOnce(slog.LevelInfo, "this cluster has services of its own, so acts is left to you: 'orchaws acts' applies it")
			return idleInterval, nil
		}
		// A cluster with a service is given up by nobody, so this one must be there to stay.
		if n, err := gather.Newest(ctx, p.bucket, 1); err != nil || n.Cluster != local.Cluster || !n.Settled {
			if len(local.Nodes) < 3 {
				p.logOnce(slog.LevelInfo, fmt.Sprintf("acts starts when three machines have joined, and there are %d; if 'tofu apply' could not create one, check the account's vCPU quota", len(local.Nodes)))
			}
			return pollInterval, err
		}
	}
	if _, err := p.adopt(ctx, file, acmeServer); err != nil {
		return 2 * pollInterval, err
	}
	p.logOnce(slog.LevelInfo, "acts runs")
	return idleInterval, nil
}

func specDigest(file []byte, acmeServer string) string {
	sum := sha256.Sum256([]byte(string(file) + "\n" + acmeServer))
	return hex.EncodeToString(sum[:])
}

// adopt applies the file, and notes that acts is the module's from now on. Whoever is cut off in
// it is followed by one who goes on, and not by one who takes acts for somebody's own.
func (p *actsDeployer) adopt(ctx context.Context, file []byte, acmeServer string) (output string, err error) {
	if err := p.bucket.ReplaceName(ctx, actsAppliedFile, []byte("begun "+specDigest(file, acmeServer))); err != nil {
		return "", err
	}
	if output, err = p.apply(ctx, file, acmeServer); err != nil {
		return output, err
	}
	return output, p.bucket.ReplaceName(ctx, actsAppliedFile, []byte(specDigest(file, acmeServer)))
}

func (p *actsDeployer) readSpec(ctx context.Context) (file []byte, acmeServer string, err error) {
	if file, err = p.bucket.ReadName(ctx, actsFile); err != nil {
		return nil, "", err
	}
	text, err := p.bucket.ReadName(ctx, actsACMEFile)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return file, strings.TrimSpace(string(text)), err
}

// apply builds the image, which goes to the other machines by itself, and has orchctl apply the
// file, for it knows how to tell what is wrong.
func (p *actsDeployer) apply(ctx context.Context, file []byte, acmeServer string) (output string, err error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	var spec struct{ Image string }
	if err := yaml.Unmarshal(file, &spec); err != nil || spec.Image == "" {
		return "", fmt.Errorf("%s of %s is no file of a service: 'tofu apply' makes it anew", actsFile, p.Notices)
	}
	dir, err := os.MkdirTemp("", "orchaws") // mode 0700
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	// buildx writes to Docker's configuration directory, and the unit hides the home directories.
	// If the build fails, the image may still exist here or in a registry.
	built := runCommand(ctx, "env", "DOCKER_CONFIG="+filepath.Join(dir, "docker"), "docker", "build", "-q", "-t", spec.Image, p.Acts)
	path := filepath.Join(dir, actsFile)
	if err := os.WriteFile(path, file, 0o600); err != nil {
		return "", err
	}
	output, err = p.orchctl(ctx, "apply", "-f", path, "--yes", "--wait", "5m")
	if err != nil {
		return output, errors.Join(built, err)
	}
	if acmeServer == "" {
		return output, nil
	}
	certified, err := p.orchctl(ctx, "cert", "auto", acmeServer, "--agree") // who has put up its name has agreed
	return output + certified, err
}

func (p *actsDeployer) orchctl(ctx context.Context, args ...string) (output string, err error) {
	out, err := exec.CommandContext(ctx, "orchctl", append([]string{"--addr", p.Socket}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("orchctl %s: %w: %s", args[0], err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// logOnce logs what is new.
func (p *actsDeployer) logOnce(level slog.Level, message string) {
	if message != p.lastMessage {
		p.lastMessage = message
		p.log.Log(context.Background(), level, message)
	}
}
