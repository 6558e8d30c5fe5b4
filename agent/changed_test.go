package agent

import (
	"context"
	"fmt"
	"testing"

	"orch/agent/api"
)

// Another user changes the same node meanwhile, so its events do not tell what the command did.
func TestEveryNodeReportsWhetherACommandChangedAnything(t *testing.T) {
	nodes := startCluster(t, "n1", "n2")
	label := func(ctx context.Context, through *testNode, key, value string) error {
		return through.LabelNode(ctx, "n1", api.Labels{Set: map[string]string{key: value}})
	}
	for _, node := range nodes {
		id := node.cfg.NodeID
		for i, want := range []bool{false, true} {
			unchanged, err := node.RunChange(t.Context(), func(ctx context.Context) error {
				if err := label(t.Context(), nodes[0], "other", fmt.Sprint(id, i)); err != nil {
					return err
				}
				return label(ctx, node, "disk", id)
			})
			if err != nil || unchanged != want {
				t.Errorf("command %d through %s: unchanged = %t, %v; want %t", i+1, id, unchanged, err, want)
			}
		}
	}
}
