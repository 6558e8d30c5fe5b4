package api

import (
	"context"
	"fmt"
	"net/http"

	"orch/fsm"
)

// Upgrade describes the progress of an upgrade to a newer release.
type Upgrade struct {
	Level int `json:"level"` // the current state level
	To    int `json:"to"`    // the highest level that any node supports
	// Waits lists what has to happen before the level can be raised.
	Waits []string `json:"waits"`
}

// Finished reports whether nothing is left to do.
func (u Upgrade) Finished() bool { return u.To <= u.Level && len(u.Waits) == 0 }

// UpgradeOf computes the progress of an upgrade from the nodes' reports. A node without a report
// counts as unreachable.
func UpgradeOf(v *fsm.State, reports map[string]Report) Upgrade {
	u := Upgrade{Level: v.AtLevel(), To: v.AtLevel(), Waits: []string{}}
	for _, r := range reports {
		u.To = max(u.To, r.SupportedLevel())
	}

	for _, n := range v.Nodes {
		r, responded := reports[n.ID]
		switch {
		case n.Status == fsm.NodeLeft:
		case responded && r.SupportedLevel() >= u.To:
		case responded && r.SupportedLevel() < u.Level:
			u.Waits = append(u.Waits, fmt.Sprintf("node %s runs orchd %s, which is too old for this cluster (it supports state level %d, and the cluster is at %d): install the same release as on the other nodes",
				n.ID, r.Version, r.SupportedLevel(), u.Level))
		case responded:
			u.Waits = append(u.Waits, fmt.Sprintf("node %s still runs orchd %s: install the new release there", n.ID, r.Version))
		case u.To > u.Level:
			u.Waits = append(u.Waits, fmt.Sprintf("node %s (%s) is not responding: start it with the new release, or remove it with 'orchctl node rm %s'",
				n.ID, n.Status, n.ID))
		}
	}

	return u
}

// FinishUpgrade raises the state level to the highest that every node supports.
func (c *Client) FinishUpgrade(ctx context.Context) (u Upgrade, err error) {
	return u, c.call(ctx, http.MethodPost, "/v1/upgrade", nil, &u)
}
