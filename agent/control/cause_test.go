package control

import (
	"fmt"

	"orch/fsm"
)

// checkCode returns an error unless a command of the leader has the code that an older node, or a cluster
// below level 19, finds in its text.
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

// checkPendingCodes is checkCode for pending actions, each of which also needs a subject.
func checkPendingCodes(list []Pending) error {
	for _, p := range list {
		parsed := fsm.ParseCause(fsm.TextOfPending, p.What)
		awaited := p.Code == fsm.CauseStartService || p.Code == fsm.CauseRollOut || p.Code == fsm.CauseRollBack
		if p.Code == "" || p.Service+p.Volume+p.Node == "" || (awaited || parsed.Code != fsm.CauseOther) && p.Cause != parsed {
			return fmt.Errorf("pending action %q has the cause %+v, and its text says %+v", p.What, p.Cause, parsed)
		}
	}
	return nil
}
