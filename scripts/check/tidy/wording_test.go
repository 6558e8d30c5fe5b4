package tidy

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// retiredWords maps words that this project no longer uses to the standard terms. It applies to
// names, comments, messages and docs.
var retiredWords = map[string]string{
	"anew":         "again, restart or reset",
	"borne":        "tolerated",
	"can not":      "cannot",
	"errand":       "one-off container",
	"folder":       "directory",
	"forerunner":   "predecessor",
	"heir":         "replacement or transfer target",
	"keeper":       "store or updater",
	"last words":   "crash log",
	"let go":       "release or remove",
	"mend":         "fix or repair",
	"roll-out":     "rollout or rolling update",
	"says whether": "reports whether",
	"shut out":     "reject or revoke",
	"signpost":     "DNS failover",
	"somebody":     "a user or a client",
	"spoilt":       "aborted",
	"unborne":      "unsafe",
	"whoever":      "the caller or any client",
}

// releasedSpellings are formats that contain a retired word and cannot change.
var releasedSpellings = []string{
	"for `orchd anew`",       // the changelog names a removed command
	`"unborne"`, "`unborne`", // an error code
	"last-words",                     // a route and a directory
	"can not run on",                 // fsm.ReasonCannotRun
	"roll-out-failed",                // an event kind
	`"folder"`, "folder=", "$folder", // a log key, and a key in the settings of deploy/database
	"can not get logs",      // Docker's message
	`"mending,`, `"mended,`, // JSON keys of chaos records
	"leader-killed-in-roll-out", "roll-out-while-alone", `"roll-out"`, "| roll-out |", // chaos cases
}

var (
	wordBoundary = regexp.MustCompile(`([a-z])([A-Z])|_`)
	wordRun      = regexp.MustCompile(`[a-z]+(?:-out\b)?`)
)

func checkRetiredWords(t *sourceTree) (found []finding) {
	for _, f := range t.texts {
		if keepsOldWording(f.path) {
			continue
		}
		for n, line := range numberedLines(f.data) {
			if !mayHaveRetiredWord(line) {
				continue
			}
			if word := findRetiredWord(line); word != "" {
				found = append(found, finding{f.path, n, fmt.Sprintf("%q is retired; write %s", word, retiredWords[word])})
			}
		}
	}
	return found
}

// keepsOldWording reports whether a file is released, generated, or about the old names.
func keepsOldWording(file string) bool {
	name, dirs := path.Base(file), strings.Split(path.Dir(file), "/")
	return name == "go.sum" || isUnder(file, "scripts/check/tidy") ||
		file == "deploy/aws/first-boot.sh" || // a change would restart the machines of existing stacks

		slices.Contains(dirs, "testdata") || slices.Contains(dirs, "migrations")
}

// retiredParts has the words of each key of retiredWords.
var retiredParts = func() (parts [][]string) {
	for retired := range retiredWords {
		parts = append(parts, strings.Fields(retired))
	}
	return parts
}()

// mayHaveRetiredWord rules out most lines at a fraction of the cost of findRetiredWord.
func mayHaveRetiredWord(line string) bool {
	line = strings.ToLower(line)
	isMissing := func(part string) bool { return !strings.Contains(line, part) }
	return slices.ContainsFunc(retiredParts, func(parts []string) bool { return !slices.ContainsFunc(parts, isMissing) })
}

// findRetiredWord also looks inside identifiers, and ignores regular endings.
func findRetiredWord(line string) string {
	for _, spelling := range releasedSpellings {
		line = strings.ReplaceAll(line, spelling, " ")
	}
	words := wordRun.FindAllString(strings.ToLower(wordBoundary.ReplaceAllString(line, "$1 $2")), -1)
	for i, word := range words {
		candidates := []string{word, strings.TrimSuffix(word, "s"), strings.TrimSuffix(word, "ed"), strings.TrimSuffix(word, "ing")}
		if i > 0 {
			candidates = append(candidates, words[i-1]+" "+word)
		}
		for _, candidate := range candidates {
			if retiredWords[candidate] != "" {
				return candidate
			}
		}
	}
	return ""
}
