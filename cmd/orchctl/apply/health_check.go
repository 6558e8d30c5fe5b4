package apply

import (
	"fmt"
	"slices"
	"time"

	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkHealthPaths refuses a health.path that no check would request, so that even a 404 there would be healthy.
func (a *applier) checkHealthPaths(specs []appspec.Spec) error {
	i := slices.IndexFunc(specs, appspec.Spec.IgnoresHealthPath)
	if i < 0 {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	owners, err := a.client.Owners(ctx)
	if err != nil || owners.Level < fsm.SafeDefaultsLevel {
		return err
	}

	s := specs[i]
	return fmt.Errorf("service %s: health.path would not be checked, because protocol: %s has a check of type %s: "+
		"add 'type: http' under health, or remove the path", s.NameInFile(), s.Protocol, s.HealthType())
}

// rolledOut is what the wait step leaves for waitForRequests and waitForHealthChecks.
type rolledOut struct {
	began   time.Time
	watches []*await.Rollout
	// notLive has the services whose addresses are held back until they have passed their health check.
	notLive []*await.Rollout
}

// waitForHealthChecks is the last step, so that neither --atomic nor a take-over takes its error for a failed rollout.
func (a *applier) waitForHealthChecks() error {
	r := a.rolledOut
	err := await.HealthChecks(a.ctx, a.Session, a.client, await.ServicesOf(r.watches), r.began, a.waitLimit)
	if err == nil {
		a.printLive(r.notLive)
	}
	return err
}
