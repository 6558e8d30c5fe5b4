package health

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The limits are those that the conversion derives from each healthcheck, with three retries.
func TestCheckIsOverdueNoEarlierThanDockerCallsItUnhealthy(t *testing.T) {
	const minute, second = time.Minute, time.Second

	for name, tt := range map[string]struct {
		ignoreAfter, startTimeout, checkTakes time.Duration
		dockerAfter, overdueAfter             time.Duration
	}{
		"Docker's defaults":    {90 * second, 10 * minute, 0, 90 * second, 90 * second},
		"interval: 2s":         {minute, 10 * minute, 0, 6 * second, minute},
		"start_period: 3m":     {270 * second, 10 * minute, 0, 270 * second, 270 * second},
		"start_period: 10m":    {5 * minute, 690 * second, 0, 690 * second, 690 * second},
		"interval: 3m":         {5 * minute, 10 * minute, 0, 9 * minute, 10 * minute},
		"each check times out": {90 * second, 10 * minute, 30 * second, 3 * minute, 3 * minute},
	} {
		s := sceneWith(with(startedAgo(0), withSpec(func(s *appspec.Spec) {
			s.Health = appspec.Health{Command: []string{"check"}, Failures: 3,
				IgnoreAfter: appspec.Duration(tt.ignoreAfter), StartTimeout: appspec.Duration(tt.startTimeout)}
		})))

		var age time.Duration
		for ; age < time.Hour; age += second {
			began := now + age.Milliseconds()
			s.history.Record(Check{View: s.view, Service: *s.service(), Row: *s.row, Began: began,
				Ended: began + tt.checkTakes.Milliseconds(), Result: Result{Outcome: BadResponse, Reason: "no queue"}},
				&PassedBuilds{})

			if s.history.Passes() && !s.row.Status { // as SetStatus does
				s.row.Status, s.row.Since = true, began
			}
			if s.history.UnpassedCheck(s.service().Spec.Health) == fsm.CauseCheckNeverPassed {
				break
			}
		}

		if age != tt.overdueAfter || age < tt.dockerAfter {
			t.Errorf("%s: overdue after %s, want %s; Docker needs %s", name, age, tt.overdueAfter, tt.dockerAfter)
		}
	}
}
