package notify

import "orch/fsm"

// CopyInterrupted reports whether the text says that a standby copy failed because of another operation.
//
// Deprecated: Compare the code of the failure with [fsm.CauseCopyInterrupted].
func CopyInterrupted(reason string) bool {
	return fsm.ParseCause(fsm.TextOfCopy, reason).Code == fsm.CauseCopyInterrupted
}
