package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/exp/apidiff"
)

const modulePath = "orch"

var errMissingRelease = errors.New("this checkout does not have the release")

// loadWorkingTree reads the API of the working tree from the compiler's export data, which is
// in the build cache after `make build`. The importer serves every package that the API uses.
func loadWorkingTree(root string) (*apidiff.Module, types.Importer, error) {
	paths, err := listPackages(root)
	if err != nil {
		return nil, nil, err
	}
	listing, err := runCommand(root, "go", append([]string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	if err != nil {
		return nil, nil, err
	}
	exportFiles := map[string]string{}
	for line := range strings.Lines(listing) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exportFiles[path] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	module, err := importModule(paths, compiled)
	return module, compiled, err
}

// loadRelease reads the API of a commit from its declarations. It takes the libraries from the
// working tree, so nothing of the release is downloaded or compiled.
func loadRelease(root, commit string, libraries types.Importer) (*apidiff.Module, error) {
	if _, err := runCommand(root, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return nil, fmt.Errorf("%w %s; run git fetch --unshallow (%w)", errMissingRelease, commit, err)
	}
	dir, err := os.MkdirTemp("", "apicheck")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if _, err := runCommand(root, "git", "archive", "-o", filepath.Join(dir, "sources.tar"), commit); err != nil {
		return nil, err
	}
	if _, err := runCommand(dir, "tar", "-xf", "sources.tar"); err != nil {
		return nil, err
	}
	paths, err := listPackages(dir)
	if err != nil {
		return nil, err
	}
	return importModule(paths, &sourceImporter{
		root: dir, libraries: libraries, files: token.NewFileSet(), loaded: map[string]*types.Package{},
	})
}

// listPackages returns the import paths of the packages below root that make up the API.
// Unlike `go list`, it does not need the modules that the go.mod of a release requires.
func listPackages(root string) (paths []string, err error) {
	err = filepath.WalkDir(root, func(dir string, entry os.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || dir == root {
			return err
		}
		relative, err := filepath.Rel(root, dir)
		if err != nil {
			return err
		}
		name := entry.Name()
		if relative == "scripts" || relative == "run" || relative == "dist" || name == "internal" || name == "testdata" || name[0] == '.' {
			return filepath.SkipDir
		}
		pkg, err := build.ImportDir(dir, 0)
		if _, empty := errors.AsType[*build.NoGoError](err); empty {
			return nil
		}
		if err == nil && !pkg.IsCommand() && len(pkg.GoFiles) > 0 {
			paths = append(paths, modulePath+"/"+relative)
		}
		return err
	})
	return paths, err
}

func importModule(paths []string, from types.Importer) (*apidiff.Module, error) {
	module := &apidiff.Module{Path: modulePath}
	for _, path := range paths {
		pkg, err := from.Import(path)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", path, err)
		}
		module.Packages = append(module.Packages, pkg)
	}
	return module, nil
}

// sourceImporter type-checks the module's own packages from the files below root.
type sourceImporter struct {
	root      string
	libraries types.Importer
	files     *token.FileSet
	loaded    map[string]*types.Package
}

// Import implements types.Importer.
func (s *sourceImporter) Import(path string) (*types.Package, error) {
	relative, own := strings.CutPrefix(path, modulePath+"/")
	if !own {
		return s.libraries.Import(path)
	}
	if pkg, ok := s.loaded[path]; ok {
		return pkg, nil
	}
	source, err := build.ImportDir(filepath.Join(s.root, relative), 0)
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range source.GoFiles {
		file, err := parser.ParseFile(s.files, filepath.Join(source.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	// A release may import a library that the working tree has dropped, so type errors are expected.
	// Where such a library is part of the API, its types are invalid and apidiff reports a change.
	config := types.Config{Importer: s, IgnoreFuncBodies: true, Error: func(error) {}}
	s.loaded[path], _ = config.Check(path, s.files, files, nil)
	return s.loaded[path], nil
}

// runCommand runs a program in dir and returns its standard output.
func runCommand(dir, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
