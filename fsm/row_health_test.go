package fsm

import "testing"

func TestRowHealth(t *testing.T) {
	for name, tt := range map[string]struct {
		row  Container
		want RowHealth
	}{
		"placed":                        {Container{Observed: Pending}, RowStarting},
		"restarted for a failed check":  {Container{Recovering: true}, RowStarting},
		"an earlier crash's backoff":    {Container{RetryAt: 1, Since: 2}, RowStarting},
		"passes":                        {Container{Status: true}, RowHealthy},
		"passed during its backoff":     {Container{Status: true, RetryAt: 3, Since: 2}, RowHealthy},
		"reported by a node":            {Container{Status: true, FailingOn: "a"}, RowFailingRequests},
		"fails open":                    {Container{Status: true, FailingOn: "a", UnhealthySince: 1}, RowFailingCheck},
		"fails alone":                   {Container{UnhealthySince: 1}, RowFailingCheck},
		"busy":                          {Container{Status: true, Silent: 1}, RowUnresponsive},
		"failed, and then hung":         {Container{UnhealthySince: 1, Silent: 2}, RowUnresponsive},
		"hung, and then closed":         {Container{Silent: 1, Code: CauseClosedPort}, RowPortClosed},
		"crashed":                       {Container{WasHealthy: true}, RowDown},
		"exited while it was failing":   {Container{Observed: Stopped, UnhealthySince: 1}, RowDown},
		"exited, and waits to restart":  {Container{Observed: Stopped, RetryAt: 3, Since: 2}, RowBackingOff},
		"hung, and waits to be started": {Container{Silent: 1, RetryAt: 3, Since: 2}, RowBackingOff},
	} {
		if got := tt.row.Health(); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestEveryCombinationOfFieldsHasAHealthThatAgreesWithTheRotation(t *testing.T) {
	for bits := range 1 << 8 {
		bit := func(n int) int64 { return int64(bits >> n & 1) }
		row := Container{
			Desired: Running, Observed: []Phase{Running, Stopped}[bit(0)], Status: bit(1) == 1, WasHealthy: bit(2) == 1,
			Silent: bit(3), UnhealthySince: bit(4), RetryAt: bit(5),
			FailingOn: []string{"", "a"}[bit(6)], Code: []CauseCode{"", CauseClosedPort}[bit(7)],
		}
		if row.Status && row.Observed == Stopped { // Check rejects it
			continue
		}

		switch health := row.Health(); health {
		case RowHealthy, RowFailingRequests:
			if !row.PassesCheck() {
				t.Errorf("%+v is %q, but does not pass its check", row, health)
			}
		case RowFailingCheck, RowUnresponsive:
			if row.PassesCheck() {
				t.Errorf("%+v is %q, but passes its check", row, health)
			}
		case RowStarting, RowPortClosed, RowDown, RowBackingOff:
			if row.Status {
				t.Errorf("%+v is %q, but in rotation", row, health)
			}
		default:
			t.Errorf("%+v has the unknown health %q", row, health)
		}
	}
}
