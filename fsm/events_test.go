package fsm

import (
	"fmt"
	"testing"
)

// eventLog returns a draft with that many grants in its event log.
func eventLog(level, grants int) *draft {
	d := &draft{State: State{Level: level}}
	for range grants {
		d.addEventAfter(1, "granted", "")
	}
	return d
}

func (d *draft) addEventAfter(ms int64, kind, service string) {
	d.index, d.Stamp = d.index+1, d.Stamp+ms
	d.addEvent(kind, service, 1, "n1", "")
}

func (d *draft) crash(service string) {
	for _, kind := range []string{"died", "back-off", "relaunched", "healthy"} {
		d.addEventAfter(14_000, kind, service)
	}
}

// crashesToFillTwice is how many calls of crash add twice as many events as a full log has.
const crashesToFillTwice = 2 * MaxEvents / 4

func (d *draft) countEvents(service string) int {
	return len(filter(d.Events, func(e Event) bool { return e.Service == service }))
}

func TestCrashLoopKeepsOtherEvents(t *testing.T) {
	for _, c := range []struct{ level, before, loops, wantGrants, wantDB int }{
		{ProjectLevel - 1, 500, 1, 0, 0},
		{ProjectLevel, 500, 1, 500, 4},
		{ProjectLevel, MaxEvents, 1, MaxEvents - healthEventsPerService - 4, 4},
		{ProjectLevel, 500, 80, 500, 0},
	} {
		d := eventLog(c.level, c.before)
		d.crash("db")
		for i := range crashesToFillTwice {
			d.crash(fmt.Sprint("web", i%c.loops))
		}
		grants, db, last := d.countEvents(""), d.countEvents("db"), d.Events[len(d.Events)-1]
		if len(d.Events) != MaxEvents || grants != c.wantGrants || db != c.wantDB || last.Index != d.index {
			t.Errorf("%+v: %d events, with %d grants and %d of db, and the last is %+v", c, len(d.Events), grants, db, last)
		}
	}
}

func TestNewEventsReplaceThoseOfAnOldCrashLoop(t *testing.T) {
	d := eventLog(ProjectLevel, 100)
	for range crashesToFillTwice {
		d.crash("web")
	}
	for range 800 {
		d.addEventAfter(1000, "granted", "")
	}
	if got := d.countEvents(""); got != 900 {
		t.Errorf("%d grants are left, want all 900", got)
	}
}

func TestBurstOfRepairsStaysForFollowers(t *testing.T) {
	d := eventLog(ProjectLevel, MaxEvents)
	for range 100 {
		d.addEventAfter(1, "relaunched", "web")
	}
	if got := d.countEvents("web"); got != 100 {
		t.Errorf("%d events of the burst are left, want all 100", got)
	}
}

func TestCrashLoopAmongManyServicesKeepsItsShare(t *testing.T) {
	d := eventLog(ProjectLevel, MaxEvents-300)
	for i := range 300 {
		d.addEventAfter(1000, "healthy", fmt.Sprint("app", i%100))
	}
	for range 10 {
		d.crash("web")
	}
	if web, grants := d.countEvents("web"), d.countEvents(""); web != healthEventsPerService || grants != MaxEvents-300 {
		t.Errorf("%d events of web and %d grants are left, want %d and all", web, grants, healthEventsPerService)
	}
}
