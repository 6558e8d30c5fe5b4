// Package report defines what the random operator's containers send to it. All machines of a lab
// share the host's clock, so the times can be compared.
package report

import (
	"strings"
	"time"
)

// Process is one start of the program in a container.
type Process struct {
	ID, Project, Service, Role, Version, Node string
	Run                                       uint64 // the ID of a job's run
	Started                                   time.Time
	Mark                                      string // the variable that 'env set' sets
}

// InRehearsal reports whether the process must be unable to reach the operator. An opened backup is a rehearsal too.
func (p Process) InRehearsal() bool {
	return strings.Contains(p.Service, "-rehearsal-") || strings.Contains(p.Service, "-backup-")
}

// SpareFile is a file in the database's volume that nothing reads, so the operator can damage its copies.
const SpareFile = "spare"

// NoRowsFile is the error of the argument rows on an empty volume.
const NoRowsFile = "the volume has no file of rows"

// Report proves that a process was alive at a time. It is also the acknowledgement of a row.
type Report struct {
	Process
	At       time.Time
	Finished bool `json:",omitempty"` // a job or a migration has done its work
	// WantsTarget asks for an address to call. Called is the previous one, and Responder the project
	// that responded there, if any.
	WantsTarget       bool   `json:",omitempty"`
	Called, Responder string `json:",omitempty"`
	// Addresses belong to the process's project, so other projects must not reach them.
	Addresses []string `json:",omitempty"`
}
