package fsm

import "fmt"

// IsOnlyForRun reports whether the service was stored for one-off commands, as one with an inactive profile is.
// It is stopped, nothing starts it, and no deployment lists it. It has StartPending, so that an apply which
// includes it deploys it like a new service.
func (sv Service) IsOnlyForRun() bool { return sv.Newest().Marks.ForRun }

// storesForRun reports whether p leaves its service only for one-off commands. A deployed service never becomes
// that: 'orchctl run' is refused, and a restore keeps it an ordinary service.
func (p PutService) storesForRun(old Service) (bool, error) {
	isDeployed := old.Name != "" && !old.IsOnlyForRun()
	if p.Marks.ForRun && isDeployed && !p.Shadowed {
		return false, fmt.Errorf("%w: service %s has been deployed, or is being removed", ErrStale, old.Name)
	}
	return p.Marks.ForRun && !isDeployed, nil
}
