package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"gopkg.in/yaml.v3"

	"orch/agent/aws"
	"orch/agent/backup"
)

// settings come from flags, and what they do not say from a file: what the unit runs with, a
// person who types `orchaws restore` has too.
type settings struct {
	File      string        `yaml:"-"`
	Notices   string        `yaml:"notices"`
	Snapshots string        `yaml:"snapshots"`
	Socket    string        `yaml:"-"`
	DataDir   string        `yaml:"-"`
	Acts      string        `yaml:"-"`
	Patience  time.Duration `yaml:"-"`
	region    string        // of the notices, and so of the machines
}

// minPatience is twice the time that a node gets to make a cluster.
const minPatience = 40 * time.Second

func defaultSettings() *settings {
	return &settings{File: "/etc/orch/aws.yaml", Socket: "/run/orchd/orchd.sock", DataDir: "/var/lib/orchd", Patience: 2 * time.Minute}
}

// loadAndValidate reads the file, which must be there if it was named, and says everything that is
// wrong.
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
	if s.Notices == "" {
		s.Notices = file.Notices
	}
	if s.Snapshots == "" {
		s.Snapshots = file.Snapshots
	}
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
	if s.Snapshots != "" && backup.CheckPlace(s.Snapshots) != nil {
		errs = append(errs, fmt.Errorf("--snapshots %q: write it as orchd's --snapshot-to: s3://BUCKET?region=REGION", s.Snapshots))
	}
	if s.Patience < minPatience {
		errs = append(errs, fmt.Errorf("--patience %s: give at least %s, which a slow machine may need to make a cluster", s.Patience, minPatience))
	}
	return errors.Join(errs...)
}
