package api

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// forwarderFunc reports only whether a container accepts a connection.
type forwarderFunc func() error

func (f forwarderFunc) DialPort(context.Context, *fsm.State, fsm.Container, int) (PortStream, error) {
	return nil, f()
}

func TestForwardWaitsDuringAPlannedPause(t *testing.T) {
	const listensAfter = 10 * time.Second
	for name, c := range map[string]struct {
		health       string
		number, port int
		healthyAfter time.Duration
		want         time.Duration
		err          error
	}{
		"declared port":   {port: 8000, healthyAfter: 20 * time.Second, want: 20 * time.Second},
		"by number":       {number: 1, port: 8000, healthyAfter: 20 * time.Second, want: listensAfter},
		"another port":    {port: 9000, healthyAfter: 20 * time.Second, want: listensAfter},
		"no health check": {health: appspec.HealthNone, port: 8000, healthyAfter: 6 * time.Second, want: listensAfter},
		"never healthy":   {port: 8000, healthyAfter: time.Hour, want: forwardHold},
		"no such number":  {number: 2, port: 8000, healthyAfter: time.Hour, err: fsm.ErrNoSuchRow},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &fakeNode{Store: fsm.NewStore(), isLeader: true}
				propose := func(commands ...fsm.Command) {
					for _, c := range commands {
						if _, err := n.ProposeHere(t.Context(), c); err != nil {
							t.Errorf("%+v: %v", c, err)
						}
					}
				}
				row := func() fsm.Row { r, _ := n.View().Container("db", 1); return r.Row() }
				observe := func(generation uint64, phase fsm.Phase) fsm.Command {
					return fsm.Observe{Node: "n1", Service: "db", Number: 1, Generation: generation, Phase: phase}
				}
				spec := appspec.Spec{Name: "db", Image: "db:1", Health: appspec.Health{Type: c.health}}.WithDefaults()
				propose(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel},
					fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "r", APIAddr: "a"}},
					fsm.PutService{Spec: spec},
					fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8000}, observe(1, fsm.Running))
				propose(fsm.SetStatus{Row: row(), Status: true},
					fsm.EndRollout{Service: "db", Revision: 1, Outcome: fsm.Good},
					fsm.PutService{Spec: spec, Restart: "again"})
				propose(fsm.Renew{Row: row(), Node: "n1", Build: 2})
				replace := func() { propose(observe(1, fsm.Stopped), observe(2, fsm.Running)) }
				defer time.AfterFunc(5*time.Second, replace).Stop()
				defer time.AfterFunc(c.healthyAfter, func() { propose(fsm.SetStatus{Row: row(), Status: true}) }).Stop()

				s, began := newTestServer(n), time.Now()
				s.backend.Forwarder = forwarderFunc(func() error {
					if time.Since(began) < listensAfter {
						return ErrPortClosed
					}
					return nil
				})
				_, err := s.dialAfterPause(t.Context(), ContainerPort{Service: "db", Number: c.number, Port: c.port})
				if waited := time.Since(began).Truncate(time.Second); !errors.Is(err, c.err) || waited != c.want {
					t.Errorf("got %v after %s, want %v after %s", err, waited, c.err, c.want)
				}
			})
		})
	}
}
