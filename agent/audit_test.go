package agent

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"orch/agent/api"
)

func TestAuditLogHasRefusedJoinsAndSurvivesARestart(t *testing.T) {
	// The zero values mean the defaults.
	n1 := startNode(t, "n1", nextLoopback(), func(c *Config) { c.AuditKeep, c.AuditMaxSize = 0, "" })
	n2 := startNode(t, "n2", nextLoopback())
	first, err := n1.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	current, err := n1.NewJoinToken(t.Context(), time.Hour, 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n2.Join(t.Context(), n1.cfg.APIAddr, first.Token.Token); err == nil {
		t.Fatal("a node joined with the old token")
	}
	if _, err := n2.Join(t.Context(), n1.cfg.APIAddr, current.Token); err != nil {
		t.Fatal(err)
	}
	n1.stop()
	n1.start()
	want := []string{"n1 init  ok", "n1 token rotate  ok", "n2 join  refused", "n1 admit node n2 refused", "n2 join  ok", "n1 admit node n2 ok"}
	n2.waitFor("the entries of both nodes", func(ctx context.Context) error {
		var got []string
		err := n2.Audit(ctx, api.AuditQuery{}, func(e api.AuditEntry) error {
			got = append(got, fmt.Sprint(e.Node, " ", e.Action, " ", e.Subject, " ", e.Result))
			return nil
		})
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("entries = %q, want %q", got, want)
		}
		return err
	})
}
