package fsm

import "time"

const (
	// VerifyInterval is the time between two verifications that pass.
	VerifyInterval = 24 * time.Hour
	// VerifyTimeout limits one verification: the restore and the command together.
	VerifyTimeout = 4 * time.Hour
)

// Verification is the state of the daily test of a volume's newest backup.
type Verification struct {
	// Passed is the time (ms) at which a test last passed.
	Passed  int64         `json:"passed,omitempty"`
	Failure BackupFailure `json:"failure,omitzero"`
	// Run is the test in progress.
	Run VerificationRun `json:"run,omitzero"`
	// Ended is the ID of the last run that passed or failed.
	Ended uint64 `json:"ended,omitempty"`
	// Requested is true from a user's request until a run begins.
	Requested bool `json:"requested,omitempty"`
}

// VerificationRun is the order to a node to restore a backup and run backup.verify on it.
type VerificationRun struct {
	ID   uint64 `json:"id"` // the index of its BeginVerification
	Node string `json:"node"`
	// Revision is the revision of the service that provides the image and the command.
	Revision uint64 `json:"revision"`
	// Backup is the ID of a backup in the repository. Empty means the node's standby copy.
	Backup string `json:"backup,omitempty"`
	Began  int64  `json:"began"` // timestamp, ms
}
