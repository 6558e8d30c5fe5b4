package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.yaml.in/yaml/v3"

	"orch/agent/cluster/snapshot"
	"orch/cmd/orchaws/aws"
)

// settings come from flags, with defaults from a file. The file gives a user who runs `orchaws
// restore` the same settings as the systemd unit.
type settings struct {
	File      string        `yaml:"-"`
	Notices   string        `yaml:"notices"`
	Snapshots string        `yaml:"snapshots"`
	Socket    string        `yaml:"-"`
	DataDir   string        `yaml:"-"`
	Acts      string        `yaml:"-"`
	Patience  time.Duration `yaml:"-"`
	region    string        // region of the auto-join bucket, and therefore of the instances
}

// minPatience is twice the time that a node gets to create a cluster.
const minPatience = 40 * time.Second

func defaultSettings() *settings {
	return &settings{File: "/etc/orch/aws.yaml", Socket: "/run/orchd/orchd.sock", DataDir: "/var/lib/orchd", Patience: 2 * time.Minute}
}

// loadAndValidate reads the config file, which must exist if it was named explicitly, and reports
// all invalid settings.
func (s *settings) loadAndValidate(explicit bool) error {
	b, err := os.ReadFile(s.File)
	if err != nil && (explicit || !errors.Is(err, fs.ErrNotExist)) {
		return fmt.Errorf("--config: %w", err)
	}

	var file settings
	d := yaml.NewDecoder(bytes.NewReader(b))
	d.KnownFields(true)

	if err := d.Decode(&file); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("--config %s: %w", s.File, err)
	}

	s.Notices = cmp.Or(s.Notices, file.Notices)
	s.Snapshots = cmp.Or(s.Snapshots, file.Snapshots)

	if s.Acts == "" {
		executable, err := os.Executable()
		if err != nil {
			return err
		}
		s.Acts = filepath.Join(filepath.Dir(executable), "../lib/orch/acts")
	}

	if s.Notices == "" {
		return errNoNotices
	}

	var errs []error
	if s.region, err = aws.CheckBucket(s.Notices); err != nil {
		errs = append(errs, fmt.Errorf("--notices %w", err))
	}
	if s.Snapshots != "" && snapshot.ValidateDestination(s.Snapshots) != nil {
		errs = append(errs, fmt.Errorf("--snapshots %q: expected s3://BUCKET?region=REGION, as for orchd's --snapshot-to", s.Snapshots))
	}
	if s.Patience < minPatience {
		errs = append(errs,
			fmt.Errorf("--patience %s: must be at least %s, which a slow node may need to create a cluster", s.Patience, minPatience))
	}

	return errors.Join(errs...)
}
