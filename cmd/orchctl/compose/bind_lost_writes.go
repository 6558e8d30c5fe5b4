package compose

import (
	"fmt"
	"path/filepath"
)

// writableCopyNote is the note on a directory or file that is mounted without :ro.
const writableCopyNote = "each container gets its own copy, and what it changes there is lost when it is replaced"

// LostWrite is a mount that a container can write to, and that keeps nothing when the container is replaced.
type LostWrite struct {
	Service string // the name of its spec
	Source  string // as in the file, such as ./conf; empty for an anonymous volume
	Target  string
	// Text says what is lost, and how to keep it.
	Text string
	// Unlikely is set for single files and directories such as /etc, which most programs only read.
	Unlikely bool
}

// Mount names the paths and the service.
func (l LostWrite) Mount() string {
	if l.Source == "" {
		return fmt.Sprintf("%s in %s", l.Target, l.Service)
	}
	return fmt.Sprintf("%s (%s in %s)", l.Source, l.Target, l.Service)
}

// String returns the entry in Project.Notes.
func (l LostWrite) String() string { return l.Mount() + ": " + l.Text }

func (cr *converter) addLostWrite(nameInFile string, l LostWrite) {
	l.Service = cr.serviceName(nameInFile)
	cr.binds.LostWrites = append(cr.binds.LostWrites, l)
}

// warnOfWritableCopy records that the copy of a directory keeps no writes.
func (cr *converter) warnOfWritableCopy(dir *plannedDir, u *bindUse) {
	l := LostWrite{Source: dir.name, Target: u.target, Text: writableCopyNote}
	l.Unlikely = configTargetRE.MatchString(u.target)
	if !l.Unlikely { // as a volume, configuration would no longer get local changes
		l.Text += ". If it is only read, append ':ro'; " +
			"to keep changes, set 'x-orch: {as: volume}' in the long form of the mount"
	}
	cr.addLostWrite(u.service.Name, l)
}

// warnOfWritableFile records that the copy of a single file keeps no writes.
func (cr *converter) warnOfWritableFile(service, file, target string) {
	name, _ := cr.localName(filepath.Clean(file))
	if isSQLite(file) {
		cr.warnOfDatabase(service, name, target)
		return
	}

	cr.addLostWrite(service, LostWrite{Source: name, Target: target, Text: writableCopyNote, Unlikely: true})
}
