package api

import (
	"context"
	"net/url"

	"orch/fsm"
)

// checkResult is the response to POST /v1/check.
type checkResult struct {
	BackupLosses []string `json:"backup_losses,omitempty"`
}

// stateWithout returns the state after removing services.
func stateWithout(v *fsm.State, services []string) *fsm.State {
	for _, name := range services {
		v, _, _ = fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, fsm.RemoveService{Name: name}) // an unknown one loses nothing
	}
	return v
}

// BackupLosses says which protection volumes lose if specs are applied and services removed. Single
// plans cannot tell for a volume that several of them mount. An older node reports none.
func (c *Client) BackupLosses(ctx context.Context, specs []fsm.Spec, removed []string) ([]string, error) {
	var result checkResult
	err := c.check(ctx, specs, url.Values{"remove": removed}, &result)
	return result.BackupLosses, err
}
