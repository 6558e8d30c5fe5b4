package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

// devLayout holds the paths that a development cluster needs, and the commands to show to the user.
type devLayout struct {
	orchd, acts string // binaries
	spec        string // spec file of acts
	build       string // build context of the acts image; empty in a clone, where make builds it
	dir         string // directory of the cluster
	ctl         string // how the user invokes orchctl
	upCommand   string // command that starts the cluster
	downCommand string // command that removes it
}

// findDevLayout locates the files that belong to the orchctl at exe, either in a clone or as
// installed by `make install` or a package. An empty dir selects the default cluster directory.
func findDevLayout(exe, dir string) (devLayout, error) {
	bin := filepath.Dir(exe)
	top := filepath.Dir(bin)
	k := devLayout{orchd: filepath.Join(bin, "orchd"), acts: filepath.Join(bin, "acts"), spec: filepath.Join(top, "deploy", "acts.yaml"), dir: filepath.Join(top, "run"), ctl: exe}
	clone := true
	if _, err := os.Stat(k.spec); errors.Is(err, fs.ErrNotExist) {
		clone = false
		k.build = filepath.Join(top, "lib", "orch", "acts")
		k.acts, k.spec = filepath.Join(k.build, "bin", "acts"), filepath.Join(k.build, "acts.yaml")
		if k.dir, err = devDir(); err != nil && dir == "" {
			return k, err
		}
	}
	for _, path := range []string{k.orchd, k.acts, k.spec} {
		if _, err := os.Stat(path); err != nil {
			return k, fmt.Errorf("%w: orchctl needs this file; install all of orch from its package or with 'make install', or run 'make up' in a clone", err)
		}
	}
	here, err := os.Getwd()
	if err != nil {
		return k, err
	}
	atTop := clone && sameFile(here, top)
	if found, err := exec.LookPath("orchctl"); err == nil && sameFile(found, exe) {
		k.ctl = "orchctl"
	} else if atTop {
		k.ctl = filepath.Join("bin", filepath.Base(exe))
	}
	k.upCommand, k.downCommand = k.ctl+" dev up", k.ctl+" dev down"
	switch {
	case dir != "":
		k.dir = dir
		k.upCommand, k.downCommand = k.upCommand+" --dir "+dir, k.downCommand+" --dir "+dir
	case atTop:
		k.dir, k.upCommand, k.downCommand = "run", "make up", "make down"
	}
	return k, nil
}

// devDir returns the default directory of this user's development cluster for an installed orchctl.
func devDir() (string, error) {
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) { // the XDG specification says to ignore relative paths
		return filepath.Join(state, "orch-dev"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot find your home directory: %w: choose a directory for the cluster with --dir", err)
	}
	return filepath.Join(home, ".local", "state", "orch-dev"), nil
}

// devDirs returns the directories that may hold a development cluster: that of a clone in the
// current directory, and that of an installed orchctl.
func devDirs() []string {
	dirs := []string{"run"}
	if dir, err := devDir(); err == nil {
		dirs = append(dirs, dir)
	}
	return dirs
}

// sameFile reports whether two paths refer to the same file.
func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}
