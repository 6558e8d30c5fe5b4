package fsm

import (
	"strings"

	"orch/fsm/appspec"
)

// DeploymentRequest says which deployment the change of a service belongs to.
type DeploymentRequest struct {
	// ID is chosen by the client. It is the same for all changes of one command.
	ID      string `json:"id"`
	Command string `json:"command"`
	Commit  string `json:"commit,omitempty"`
	Why     string `json:"why,omitempty"`
	// Subject is the first line of the commit's message.
	Subject string `json:"subject,omitempty" level:"20"`
	// Remaining are the services that the command changes after this one.
	Remaining []string `json:"remaining,omitempty"`
	// Checkpoint was taken for it. NoCheckpoint is set if it needed one and has none.
	Checkpoint   uint64 `json:"checkpoint,omitempty"`
	NoCheckpoint bool   `json:"no_checkpoint,omitempty"`
	// Atomic is set if it is undone after a failure. With Wait, the leader does that if the client is gone.
	Atomic bool             `json:"atomic,omitempty"`
	Wait   appspec.Duration `json:"wait,omitempty" level:"20"`
	// Migrates is set if the command runs a migration, or starts another image on data that get a checkpoint.
	Migrates bool `json:"migrates,omitempty" level:"20"`
	// ImagesFrom is the project whose images it deploys, and ImagesCommit the commit that those were built from.
	ImagesFrom   string `json:"images_from,omitempty"`
	ImagesCommit string `json:"images_commit,omitempty"`
	// Notes are the checksums of the notes that applied to it, so that later commands need not repeat them.
	Notes []uint32 `json:"notes,omitempty"`
}

// MaxDeploymentNotes limits DeploymentRequest.Notes.
const MaxDeploymentNotes = 128

// DirtySuffix ends the Commit of a working tree that has changed or untracked files.
const DirtySuffix = "-dirty"

// MayContinue reports whether the command may be taken for the repeat of an interrupted one. An empty or dirty
// commit may stand for another release, whose migration needs a checkpoint of its own.
func (r DeploymentRequest) MayContinue() bool {
	identifiesRelease := r.Commit != "" && !strings.HasSuffix(r.Commit, DirtySuffix)
	return identifiesRelease || !r.Migrates
}

// IsContinuedBy reports whether a command that changes these services repeats d, which was interrupted.
// One that has needed a checkpoint of its own does not.
func (d Deployment) IsContinuedBy(r DeploymentRequest, services []string) bool {
	if d.Result() != Incomplete || r.Checkpoint != 0 || !r.MayContinue() {
		return false
	}
	sameCommand := d.Request.Command == r.Command && d.Request.Commit == truncate(r.Commit)
	changesOnlyRemaining := len(services) > 0 && len(without(services, d.Request.Remaining...)) == 0
	return sameCommand && changesOnlyRemaining
}

// truncated returns the request within the limits of the state.
func (r DeploymentRequest) truncated() DeploymentRequest {
	r.ID = truncate(r.ID)
	r.Command = truncate(r.Command)
	r.Commit = truncate(r.Commit)
	r.Why = truncate(r.Why)
	r.Subject = truncate(r.Subject)
	r.ImagesFrom = truncate(r.ImagesFrom)
	r.ImagesCommit = truncate(r.ImagesCommit)
	r.Notes = r.Notes[:min(len(r.Notes), MaxDeploymentNotes)]
	return r
}
