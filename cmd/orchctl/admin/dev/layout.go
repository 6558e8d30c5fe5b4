//go:build linux

package dev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"orch/cmd/orchctl/cli"
)

// devLayout holds the paths that a development cluster needs, and the commands to show to the user.
type devLayout struct {
	orchd, acts string // binaries
	spec        string // spec file of acts
	build       string // build context of the acts image; empty in a clone, where make builds it
	dir         string // directory of the cluster
	cloneDir    string // that of the clone's cluster, if dir is the default outside the clone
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
		if layout.dir, err = cli.DevDir(); err != nil && dir == "" {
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

	atTop := clone && cli.SameFile(cwd, top)
	if found, err := exec.LookPath("orchctl"); err == nil && cli.SameFile(found, exe) {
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
	case clone && !isBelow(cwd, top):
		layout.dir, layout.cloneDir = "run", layout.dir
	}

	return layout, nil
}

// isBelow reports whether dir is somewhere in the directory top.
func isBelow(dir, top string) bool {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}

	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if cli.SameFile(parent, top) {
			return true
		}
	}
	return false
}
