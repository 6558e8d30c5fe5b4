// Command apicheck verifies that Go programs written against a release still compile. It
// compares the exported API of the working tree with that of each released commit, and fails
// on every incompatible change that allowed.txt does not list.
//
// Packages below scripts/ or internal/, and the values of constants, are not part of the API.
// Run it from the top of the repository: make check-api.
package main

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// releases are the commits whose API must keep working. Add each new release.
var releases = []string{"5c3e340", "d53ce8a", "dff53afc", "de7fde66", "06819e3a", "3315cd66", "79387f95", "09212ff3"}

//go:embed allowed.txt
var allowList string

func main() {
	err := checkReleases(".", releases, allowList, os.Stdout)
	if errors.Is(err, errMissingRelease) && os.Getenv("CI") != "true" {
		fmt.Println("apicheck: skipped:", err)
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

// checkReleases compares the working tree in root with each commit. A line of allowList accepts
// one change, written exactly as it is reported.
func checkReleases(root string, commits []string, allowList string, out io.Writer) error {
	current, libraries, err := loadWorkingTree(root)
	if err != nil {
		return err
	}
	aliases := findAliases(current)
	var changes []string
	for _, commit := range commits {
		released, err := loadRelease(root, commit, libraries)
		if err != nil {
			return err
		}
		for _, change := range apidiff.ModuleChanges(released, current).Changes {
			if !change.Compatible && !strings.Contains(change.Message, ": value changed from ") {
				for _, message := range aliases.recheck(change.Message, released, current) {
					changes = append(changes, commit+" "+message)
				}
			}
		}
	}
	allowed := slices.DeleteFunc(strings.Split(allowList, "\n"), func(line string) bool {
		return line == "" || strings.HasPrefix(line, "#")
	})
	var problems []error
	if broken := subtract(changes, allowed); len(broken) > 0 {
		problems = append(problems, fmt.Errorf("these changes break programs written against a release; "+
			"keep the old form in the package's deprecated.go:\n%s", strings.Join(broken, "\n")))
	}
	if unused := subtract(allowed, changes); len(unused) > 0 {
		problems = append(problems, fmt.Errorf("these lines of scripts/apicheck/allowed.txt match no change; remove them:\n%s",
			strings.Join(unused, "\n")))
	}
	if len(problems) > 0 {
		return errors.Join(problems...)
	}
	_, err = fmt.Fprintf(out, "apicheck: %d packages are compatible with %s, except for %d allowed changes\n",
		len(current.Packages), strings.Join(commits, " and "), len(allowed))
	return err
}

// subtract returns the lines that are not in others.
func subtract(lines, others []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
}
