package fsm

import (
	"testing"
	"time"

	"orch/fsm/appspec"
)

// gunicorn resets the connections in its listen backlog when it stops, so they get time to be served.
func TestPauseWaitsForTheConnectionsOfAComposeService(t *testing.T) {
	for _, c := range []struct {
		level   int
		project string
		want    int64
	}{{18, "shop", 2000}, {18, "", 0}, {17, "shop", 0}} {
		spec := appspec.Spec{Name: "web", Protocol: appspec.TCP, Drain: appspec.Duration(time.Minute),
			Project: c.project}
		row := Container{Service: "web", Number: 1, Desired: Running, Observed: Running}
		d := &draft{State: State{Level: c.level, Services: []Service{{Name: "web", Spec: spec}}, Containers: []Container{row}}}
		d.pause(row, "its volume moves")
		if got := d.Containers[0].DrainDeadline; got != c.want {
			t.Errorf("%+v: the drain lasts %d ms", c, got)
		}
	}
}
