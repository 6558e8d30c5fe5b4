package compose

import (
	"os"
	"path/filepath"
	"slices"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// copyNote is the note on a directory or file that is copied, although it is mounted without :ro.
const copyNote = "each container gets its own copy, and an update stops if one has changed it"

// Below fsm.SafeDefaultsLevel no node checks a mount, and these texts say what is lost.
const (
	uncheckedCopyNote   = "each container gets its own copy, and what it changes there is lost when it is replaced"
	uncheckedSourceNote = "what the program writes there is lost at each update; " +
		"to keep a directory such as uploads or media, mount it on its own"
)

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

// addUnsavedSource is addUnsavedMount for source code that is left out.
func (cr *converter) addUnsavedSource(dir *plannedDir, u *bindUse) {
	cr.addUnsavedMount(u.service.Name, dir.name, u.target, u.at)
	if !cr.hasSafeDefaults() {
		cr.addLostWrite(u.service.Name, LostWrite{Source: dir.name, Target: u.target, Text: uncheckedSourceNote})
	}
}

// addUnsavedCopy is addUnsavedMount for the copy of a directory.
func (cr *converter) addUnsavedCopy(dir *plannedDir, u *bindUse) {
	cr.addUnsavedMount(u.service.Name, dir.name, u.target, u.at)
	if cr.hasSafeDefaults() || configTargetRE.MatchString(u.target) { // most programs only read their configuration
		cr.explainCopy(u.at)
		return
	}

	const advice = ". If it is only read, append ':ro'; " +
		"to keep changes, set 'x-orch: {as: volume}' in the long form of the mount"
	cr.addLostWrite(u.service.Name, LostWrite{Source: dir.name, Target: u.target, Text: uncheckedCopyNote + advice})
}

func (cr *converter) explainCopy(at []string) {
	if cr.hasSafeDefaults() {
		cr.explain(copyNote, at...)
	} else {
		cr.explain(uncheckedCopyNote, at...)
	}
}

// addUnsavedFile is addUnsavedMount for the copy of a single file.
func (cr *converter) addUnsavedFile(service, file, target string, at []string) {
	name, _ := cr.localName(filepath.Clean(file))
	cr.addUnsavedMount(service, name, target, at)
	if isSQLite(file) {
		cr.warnOfDatabase(service, name, target)
	} else {
		cr.explainCopy(at)
	}
}

var sourceFileRE = lazyregexp.New(`\.(py|rb|php|[cm]?js|[jt]sx?|vue|go|rs|java|kt|cs|exs?|pl|lua)$`)

// HasSourceCode reports whether a local directory has source files of its own.
func HasSourceCode(dir string) bool {
	entries, _ := os.ReadDir(dir) // a missing directory has none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return sourceFileRE.MatchString(e.Name()) })
}
