package notify

import (
	"testing"

	"orch/fsm"
)

func TestOnlyConfirmedProblemIsReportedWithoutAWait(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		problem := Problem{Key: "network@n3", Summary: "large packets are lost", Confirmed: confirmed}

		alert, notices := advanceAlert(fsm.Alert{Key: problem.Key, Since: 1000}, &problem, false, 2000)
		if alert.Firing != confirmed || (len(notices) == 1) != confirmed {
			t.Errorf("confirmed %t: alert = %+v, notices = %+v", confirmed, alert, notices)
		}
	}
}
