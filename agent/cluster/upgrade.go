package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// FinishUpgrade raises the state level to the highest that all nodes support.
func (p *Proposer) FinishUpgrade(ctx context.Context, by string) (api.Upgrade, error) {
	for {
		if err := p.peers.WaitCaughtUp(ctx); err != nil {
			return api.Upgrade{}, err
		}

		v := p.views.Committed()
		u := api.UpgradeOf(v, p.peers.Reports(ctx, v))
		switch {
		case len(u.Waits) > 0:
			return u, fmt.Errorf("%w: %s", api.ErrBadRequest, strings.Join(u.Waits, "; "))
		case u.To <= u.Level:
			return u, nil
		}

		_, err := p.Propose(ctx, fsm.SetLevel{Level: u.To, Seen: v.Applied, By: by})
		if errors.Is(err, fsm.ErrStale) && ctx.Err() == nil {
			continue // a node joined or changed, so check again
		}
		if err != nil {
			return u, err
		}

		err = p.views.WaitFor(ctx, func(v *fsm.State) bool { return v.AtLevel() >= u.To })
		u.Level = u.To
		return u, err
	}
}
