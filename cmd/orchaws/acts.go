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
	actsFile = "acts.yaml"    // of the service, as deploy/aws has made it
	actsNote = "acts.applied" // digest of what was applied last, or is being
	// actsMaker names the ACME server that is to make its certificate; none where it is not there.
	actsMaker = "acts.https"
)

const (
	// applyTimeout bounds an image and an apply, which waits for healthy containers.
	applyTimeout = 10 * time.Minute
	// seldom is the interval once there is nothing to do: each pass is two requests to S3.
	seldom = time.Minute
)

// photoService has the cluster run acts with the data that all machines share.
type photoService struct {
	*settings
	node  *node
	board *aws.Bucket
	log   *slog.Logger
	said  string // last
}

func actsCmd(s *settings, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "acts", Short: "Run acts with the database and the bucket that deploy/aws has made", Args: cobra.NoArgs,
		Long: `Run acts with the database and the bucket that deploy/aws has made.

A new cluster does that by itself. In one that had services before, type it on any machine: what
acts has kept until then on the machines' disks is not taken over.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.DiscardHandler)
			p := &photoService{settings: s, node: newNode(s, log), log: log}
			defer p.node.Close()
			var err error
			if p.board, err = aws.OpenBucket(cmd.Context(), s.Notices); err != nil {
				return err
			}
			file, maker, err := p.read(cmd.Context())
			if errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s has no %s: 'tofu apply' puts it there where the module's variable acts is true", s.Notices, actsFile)
			}
			if err != nil {
				return err
			}
			said, err := p.adopt(cmd.Context(), file, maker)
			fmt.Fprint(stdout, said)
			return err
		},
	}
}

// run applies the file once, and again when it has changed.
func (p *photoService) run(ctx context.Context) error {
	for {
		wait, err := p.pass(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			p.says(slog.LevelWarn, "failed to apply "+actsFile+"; retrying: "+err.Error())
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *photoService) pass(ctx context.Context) (time.Duration, error) {
	here, err := p.node.Look(ctx)
	if err != nil || here.Cluster == "" || here.Leader != here.Node {
		return 2 * interval, nil // the leader does it; why there is none is told beside
	}
	file, maker, err := p.read(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		return seldom, nil
	}
	if err != nil {
		return interval, err
	}
	note, err := p.board.ReadName(ctx, actsNote)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return interval, err
	}
	if string(note) == digest(file, maker) {
		return seldom, nil
	}
	if len(note) == 0 {
		if here.Services > 0 {
			p.says(slog.LevelInfo, "this cluster has services of its own, so acts is left to you: 'orchaws acts' applies it")
			return seldom, nil
		}
		// A cluster with a service is given up by nobody, so this one must be there to stay.
		if n, err := gather.Newest(ctx, p.board, 1); err != nil || n.Cluster != here.Cluster || !n.Settled {
			if len(here.Nodes) < 3 {
				p.says(slog.LevelInfo, fmt.Sprintf("acts starts when three machines have joined, and there are %d; if 'tofu apply' could not create one, check the account's vCPU quota", len(here.Nodes)))
			}
			return interval, err
		}
	}
	if _, err := p.adopt(ctx, file, maker); err != nil {
		return 2 * interval, err
	}
	p.says(slog.LevelInfo, "acts runs")
	return seldom, nil
}

func digest(file []byte, maker string) string {
	sum := sha256.Sum256([]byte(string(file) + "\n" + maker))
	return hex.EncodeToString(sum[:])
}

// adopt applies the file, and notes that acts is the module's from now on. Whoever is cut off in
// it is followed by one who goes on, and not by one who takes acts for somebody's own.
func (p *photoService) adopt(ctx context.Context, file []byte, maker string) (said string, err error) {
	if err := p.board.ReplaceName(ctx, actsNote, []byte("begun "+digest(file, maker))); err != nil {
		return "", err
	}
	if said, err = p.apply(ctx, file, maker); err != nil {
		return said, err
	}
	return said, p.board.ReplaceName(ctx, actsNote, []byte(digest(file, maker)))
}

func (p *photoService) read(ctx context.Context) (file []byte, maker string, err error) {
	if file, err = p.board.ReadName(ctx, actsFile); err != nil {
		return nil, "", err
	}
	text, err := p.board.ReadName(ctx, actsMaker)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return file, strings.TrimSpace(string(text)), err
}

// apply builds the image, which goes to the other machines by itself, and has orchctl apply the
// file, for it knows how to tell what is wrong.
func (p *photoService) apply(ctx context.Context, file []byte, maker string) (said string, err error) {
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
	built := command(ctx, "env", "DOCKER_CONFIG="+filepath.Join(dir, "docker"), "docker", "build", "-q", "-t", spec.Image, p.Acts)
	path := filepath.Join(dir, actsFile)
	if err := os.WriteFile(path, file, 0o600); err != nil {
		return "", err
	}
	said, err = p.orchctl(ctx, "apply", "-f", path, "--yes", "--wait", "5m")
	if err != nil {
		return said, errors.Join(built, err)
	}
	if maker == "" {
		return said, nil
	}
	certified, err := p.orchctl(ctx, "cert", "auto", maker, "--agree") // who has put up its name has agreed
	return said + certified, err
}

func (p *photoService) orchctl(ctx context.Context, words ...string) (said string, err error) {
	out, err := exec.CommandContext(ctx, "orchctl", append([]string{"--addr", p.Socket}, words...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("orchctl %s: %w: %s", words[0], err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// says logs what is new.
func (p *photoService) says(level slog.Level, what string) {
	if what != p.said {
		p.said = what
		p.log.Log(context.Background(), level, what)
	}
}
