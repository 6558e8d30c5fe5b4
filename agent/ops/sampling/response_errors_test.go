package sampling

import (
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestErrorsAreReportedForTheDefaultLimit(t *testing.T) {
	// hang has the requests of one version time out, while the other fails some at once.
	hang := func(f *responseFixture, build, otherBuild, otherFailures uint64) {
		f.respond(build, "n2", 50, 50)
		f.mu.Lock()
		f.counts[0].Hung = 50
		f.mu.Unlock()
		f.respond(otherBuild, "n2", otherFailures, 50)
	}

	for name, c := range map[string]struct {
		level   int
		serious bool
		traffic func(*responseFixture)
	}{
		"long polls are given up":        {fsm.SafeDefaultsLevel, false, func(f *responseFixture) { hang(f, 3, 1, 0) }},
		"the old one hangs in an outage": {fsm.SafeDefaultsLevel, false, func(f *responseFixture) { hang(f, 1, 3, 50) }},
		"a lost node": {fsm.SafeDefaultsLevel, false, func(f *responseFixture) {
			f.respond(3, "n3", 100, 100)
			f.serveSecond(0, 10, 0, 100)
		}},
		"an unfinished upgrade": {fsm.SafeDefaultsLevel - 1, false, func(f *responseFixture) { f.serveSecond(50, 50, 0, 50) }},
		"it fails":              {fsm.SafeDefaultsLevel, true, func(f *responseFixture) { f.serveSecond(50, 50, 0, 50) }},
		"it fails, and then hangs": {fsm.SafeDefaultsLevel, true, func(f *responseFixture) {
			f.serveSecond(50, 50, 0, 50)
			time.Sleep(responseInterval)
			hang(f, 3, 1, 0)
		}},
		"it recovers alone, after a restart of the daemon": {fsm.SafeDefaultsLevel, false, func(f *responseFixture) {
			f.serveSecond(50, 50, 0, 50)
			f.stop()
			f.start()
			f.serveSecond(0, 50, 0, 0)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := stateDuringRollout()
			v.Level = c.level
			f := &responseFixture{changed: make(chan struct{})}
			f.state.Store(v)

			f.start()
			c.traffic(f)
			time.Sleep(time.Minute)
			f.stop()

			r := f.View().Services[0].Newest()
			if r.Regression.IsSerious() != c.serious || r.Responses.New.Requests == 0 {
				t.Errorf("%s: %+v after %s, want it serious: %t", name, r.Regression, r.Responses.Summary(), c.serious)
			}
		})
	}
}
