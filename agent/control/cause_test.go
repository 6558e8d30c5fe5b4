package control

import (
	"fmt"

	"orch/fsm"
)

// checkCode returns an error unless a command of the leader has the code that a cluster below level 19
// finds in its text.
func checkCode(c fsm.Command) error {
	source, code, reason := fsm.TextOfRow, fsm.CauseCode(""), ""
	switch c := c.(type) {
	case fsm.SetStatus:
		code, reason = c.Code, c.Reason
	case fsm.Relaunch:
		code, reason = c.Code, c.Reason
	case fsm.BackOff:
		code, reason = c.Code, c.Reason
	case fsm.EndRollout:
		source, code, reason = fsm.TextOfRevision, c.Code, c.Reason
	}
	if want := fsm.ParseCause(source, reason).Code; reason != "" && code != want {
		return fmt.Errorf("%s has the code %q for %q, want %q", commandName(c), code, reason, want)
	}
	return nil
}

// checkPendingCodes returns an error unless each pending action has a code and a subject.
func checkPendingCodes(list []Pending) error {
	for _, p := range list {
		if p.Code == "" || p.Service+p.Volume+p.Node == "" {
			return fmt.Errorf("pending action %q has the cause %+v, want a code and a subject", p.What, p.Cause)
		}
	}
	return nil
}
