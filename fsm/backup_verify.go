package fsm

// Verification is the state of the daily test of a volume's newest backup.
type Verification struct {
	// Passed is the time (ms) at which a test last passed.
	Passed  int64         `json:"passed,omitempty"`
	Failure BackupFailure `json:"failure,omitzero"`
}
