package api

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"orch/fsm"
)

// Archive writes a snapshot file of the cluster's state to w.
func (c *Client) Archive(ctx context.Context, stale bool, w io.Writer) error {
	path := "/v1/snapshot"
	if stale {
		path += "?stale=1"
	}
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil {
		return fmt.Errorf("download snapshot from %s: %w", c.name, err)
	}
	return nil
}

// Table returns the current state from the leader at this client's address.
func (c *Client) Table(ctx context.Context) (*fsm.State, error) {
	r, err := c.open(ctx, http.MethodGet, "/v1/node/table", nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return fsm.ReadSnapshot(r)
}
