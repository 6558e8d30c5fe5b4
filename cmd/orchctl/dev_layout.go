package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

// devLayout is what a cluster to try is made of, where it is kept, and what a person types.
type devLayout struct {
	orchd, acts string // programs
	spec        string // of acts
	build       string // folder that the image of acts is built from; empty in a clone, where make does that
	dir         string // of the cluster
	ctl         string // this program, as a person types it
	upCommand   string // what starts the cluster, as typed
	downCommand string // what ends it
}

// findDevLayout finds what lies beside an orchctl, in a clone or as `make install` and the packages
// lay it out. dir is the folder that was asked for; empty is the usual one.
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
			return k, fmt.Errorf("%w: it belongs to this orchctl; install all of orch by its package or 'make install', or type 'make up' in a clone", err)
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

// devDir is where an installed orchctl keeps this user's cluster to try.
func devDir() (string, error) {
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) { // others are ignored, as its specification says
		return filepath.Join(state, "orch-dev"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("where are your files kept? %w: name a folder for the cluster with --dir", err)
	}
	return filepath.Join(home, ".local", "state", "orch-dev"), nil
}

// devDirs are where clusters to try may be: that of a clone, below the current folder, and
// that of an installed orchctl.
func devDirs() []string {
	dirs := []string{"run"}
	if dir, err := devDir(); err == nil {
		dirs = append(dirs, dir)
	}
	return dirs
}

// sameFile says whether two paths are of one file.
func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}
