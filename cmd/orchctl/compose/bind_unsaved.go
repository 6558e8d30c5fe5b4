package compose

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"orch/fsm/appspec"
)

// copyNote is the note on a directory or file that is copied, although it is mounted without :ro.
const copyNote = "each container gets its own copy, and an update stops if one has changed it"

// addUnsavedMount records a writable mount that keeps nothing, although the file does not ask for that. The nodes
// then check it before a container is replaced.
func (cr *converter) addUnsavedMount(service, source, target string, at []string) {
	if !cr.mayDeriveSafeDefault(at...) {
		return
	}
	if cr.binds.unsaved == nil {
		cr.binds.unsaved = map[string]appspec.UnsavedMounts{}
	}
	cr.binds.unsaved[service] = cr.binds.unsaved[service].With(appspec.UnsavedMount{Source: source, Target: target})
}

// addUnsavedFile is addUnsavedMount for the copy of a single file.
func (cr *converter) addUnsavedFile(service, file, target string, at []string) {
	name, _ := cr.localName(filepath.Clean(file))
	cr.addUnsavedMount(service, name, target, at)
	if isSQLite(file) {
		cr.warnOfDatabase(service, name, target)
	} else {
		cr.explain(copyNote, at...)
	}
}

var sourceFileRE = regexp.MustCompile(`\.(py|rb|php|[cm]?js|[jt]sx?|vue|go|rs|java|kt|cs|exs?|pl|lua)$`)

// HasSourceCode reports whether a local directory has source files of its own.
func HasSourceCode(dir string) bool {
	entries, _ := os.ReadDir(dir) // a missing directory has none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return sourceFileRE.MatchString(e.Name()) })
}
