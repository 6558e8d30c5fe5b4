// Package tidy holds the test that enforces this repository's conventions: which packages may import
// which, banned calls, tests that do not depend on speed, plain wording and valid links.
//
// Each finding names the file, the line and what to do instead. The test reads only the repository
// and changes nothing.
package tidy

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// rule finds the violations of one convention.
type rule struct {
	name string
	find func(*sourceTree) []finding
}

// finding is one violation. Line 0 means the whole file or directory.
type finding struct {
	path   string
	line   int
	advice string
}

func (f finding) String() string {
	if f.line == 0 {
		return fmt.Sprintf("%s: %s", f.path, f.advice)
	}
	return fmt.Sprintf("%s:%d: %s", f.path, f.line, f.advice)
}

// rules returns all rules. Each has a violating sample in samples_test.go.
func rules() []rule {
	return []rule{
		{"top level", checkTopLevel},
		{"groups", checkGroups},
		{"layers", checkImports},
		{"only wiring in agent", checkOnlyWiringInAgent},
		{"one package per library", checkLibraries},
		{"package names", checkPackageNames},
		{"no plurals of package names", checkPlurals},
		{"package comments", checkPackageComments},
		{"banned calls", checkBannedCalls},
		{"no matching of reasons", checkNoReasonMatching},
		{"no init", checkNoInit},
		{"no iota in the command table", checkNoIota},
		{"no replace", checkNoReplace},
		{"one caller of raft.Apply", checkSingleRaftApply},
		{"pure state", checkPureFSM},
		{"one level per release", checkOneLevelPerRelease},
		{"no silent skips", checkSkips},
		{"fixed cases of properties", checkPropertyCases},
		{"no sleeps in tests", checkTestSleeps},
		{"no speed in assertions", checkTestTimeLimits},
		{"no fixed addresses in tests", checkFixedAddresses},
		{"no guessed addresses in tests", checkGuessedAddresses},
		{"no released ports in tests", checkReleasedPorts},
		{"short conditions", checkConditions},
		{"related if headers", checkIfHeaders},
		{"short assignments", checkAssignments},
		{"retired words", checkRetiredWords},
		{"gofmt", checkGofmt},
		{"small files", checkFileLength},
		{"no leftovers", checkMarkers},
		{"no local paths", checkLocalPaths},
		{"links", checkLinks},
		{"paths in docs", checkPathsInDocs},
		{"tours", checkTours},
		{"map of the code", checkCodeMap},
	}
}

// TestTidy checks this repository against every rule.
func TestTidy(t *testing.T) {
	top, err := repositoryRoot()
	if err != nil {
		t.Fatal(err)
	}
	files, err := readTree(os.DirFS(top), trackedFiles(top))
	if err != nil {
		t.Fatal(err)
	}
	if len(files.goFiles) < 50 || len(files.texts) < len(files.goFiles) {
		t.Fatalf("%s: %d Go files of %d files: this is not the repository", top, len(files.goFiles), len(files.texts))
	}
	for _, r := range rules() {
		t.Run(r.name, func(t *testing.T) {
			for _, f := range r.find(files) {
				t.Error(f)
			}
		})
	}
}

// repositoryRoot returns the nearest parent directory that has a go.mod.
func repositoryRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		above := filepath.Dir(dir)
		if above == dir {
			return "", fmt.Errorf("find the repository: no go.mod above this test")
		}
		dir = above
	}
}
