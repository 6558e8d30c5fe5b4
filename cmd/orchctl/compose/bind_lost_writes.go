package compose

import "fmt"

// LostWrite is a database or an anonymous volume that keeps nothing when its container is replaced.
type LostWrite struct {
	Service string // the name of its spec
	Source  string // as in the file, such as ./conf; empty for an anonymous volume
	Target  string
	// Text says what is lost, and how to keep it.
	Text string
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
