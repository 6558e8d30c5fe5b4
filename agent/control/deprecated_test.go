package control

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"orch/fsm"
)

// firstReleasePeers reports a failed health check as the first release's Peers did.
type firstReleasePeers struct{ Peers }

func (firstReleasePeers) ProbeFrom(context.Context, string, fsm.Container) error {
	return fmt.Errorf("%w: status 500", ErrUnhealthy)
}

func TestErrUnhealthyCountsAsFailedHealthCheck(t *testing.T) {
	c := &Control{peers: firstReleasePeers{}}
	err := c.probeFromOwner(t.Context(), fsm.Container{}, fsm.Service{})
	if _, ok := errors.AsType[*Unhealthy](err); !ok || errors.Is(err, errProbeUnavailable) {
		t.Errorf("probe result = %v, want an *Unhealthy", err)
	}
	if !errors.Is(&Unhealthy{Reason: "status 500"}, ErrUnhealthy) {
		t.Error("an *Unhealthy does not match ErrUnhealthy")
	}
}
