package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// productionPaths are what ships, and what decides how it is built.
var productionPaths = []string{
	"acts", "agent", "cmd", "deploy", "fsm", "proxy", "go.mod", "go.sum", "LICENSE",
	".dockerignore", "Makefile", "scripts/install", "scripts/package", "scripts/version",
}

func isTestOrDoc(path string) bool {
	return strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".md") ||
		strings.HasSuffix(path, ".tftest.hcl") || strings.Contains(path, "/testdata/") ||
		strings.HasPrefix(path, "agent/api/plan/shoptest/")
}

// digestCode identifies the production code in the working tree, whether it is committed or not.
func digestCode() (string, error) {
	paths, err := listFiles(productionPaths)
	if err != nil {
		return "", err
	}
	return digestFiles("", slices.DeleteFunc(paths, isTestOrDoc))
}

// digestInputs extends the digest of the code by the inputs of a proof.
func digestInputs(code string, inputs []string) (string, error) {
	if len(inputs) == 0 {
		return code, nil
	}

	paths, err := listFiles(inputs)
	if err != nil {
		return "", err
	}
	return digestFiles(code, paths)
}

// listFiles returns the files that match git's pathspecs, unless git ignores them.
func listFiles(pathspecs []string) ([]string, error) {
	list := []string{"ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"}
	out, err := exec.Command("git", append(list, pathspecs...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list the code, which must be a git clone: %w", err)
	}

	paths := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	slices.Sort(paths) // git lists untracked files first
	return slices.Compact(paths), nil
}

// digestFiles extends the digest base by the names, contents and executable bits of the files that exist.
func digestFiles(base string, paths []string) (string, error) {
	sum := sha256.New()
	fmt.Fprintln(sum, base)
	for _, path := range paths {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		data, readErr := os.ReadFile(path)
		if err := errors.Join(err, readErr); err != nil {
			return "", err
		}
		fmt.Fprintf(sum, "%q %t %x\n", path, info.Mode()&0o100 != 0, sha256.Sum256(data))
	}
	return fmt.Sprintf("%.6x", sum.Sum(nil)), nil
}
