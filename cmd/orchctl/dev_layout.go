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
	layout := devLayout{orchd: filepath.Join(bin, "orchd"), acts: filepath.Join(bin, "acts"),
		spec: filepath.Join(top, "deploy", "acts.yaml"), dir: filepath.Join(top, "run"), ctl: exe}
	clone := true
	if _, err := os.Stat(layout.spec); errors.Is(err, fs.ErrNotExist) {
		clone = false
		layout.build = filepath.Join(top, "lib", "orch", "acts")
		layout.acts, layout.spec = filepath.Join(layout.build, "bin", "acts"), filepath.Join(layout.build, "acts.yaml")
		if layout.dir, err = devDir(); err != nil && dir == "" {
			return layout, err
		}
	}
	for _, path := range []string{layout.orchd, layout.acts, layout.spec} {
		if _, err := os.Stat(path); err != nil {
			return layout, fmt.Errorf("%w: orchctl needs this file; install all of orch from its package or with 'make install', or run 'make up' in a clone",
				err)
		}
	}
	cwd, err := os.Getwd()
	if err != nil {
		return layout, err
	}
	atTop := clone && sameFile(cwd, top)
	if found, err := exec.LookPath("orchctl"); err == nil && sameFile(found, exe) {
		layout.ctl = "orchctl"
	} else if atTop {
		layout.ctl = filepath.Join("bin", filepath.Base(exe))
	}
	layout.upCommand, layout.downCommand = layout.ctl+" dev up", layout.ctl+" dev down"
	switch {
	case dir != "":
		layout.dir = dir
		layout.upCommand, layout.downCommand = layout.upCommand+" --dir "+dir, layout.downCommand+" --dir "+dir
	case atTop:
		layout.dir, layout.upCommand, layout.downCommand = "run", "make up", "make down"
	}
	return layout, nil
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
