package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// waitForRow waits until the first row of a service matches.
func waitForRow(t *testing.T, n *testcluster.Node, ctx context.Context, service string, matches func(testcluster.Row) error) testcluster.Row {
	t.Helper()
	var row testcluster.Row
	err := testcluster.Poll(ctx, 50*time.Millisecond, func() error {
		rows, err := n.PS(t.Context()) // not ctx, so that the last attempt still returns a row
		if err != nil {
			return err
		}
		for _, r := range rows {
			if r.Service == service {
				row = r
				return matches(r)
			}
		}
		return fmt.Errorf("no row of %s in %+v", service, rows)
	})
	if err != nil {
		t.Fatal(err)
	}
	return row
}
