package apply_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestApplyRejectsRedirectOutsideRoutes(t *testing.T) {
	node, _ := clitest.StartRealNode(t)
	file := filepath.Join(t.TempDir(), "cart.yaml")
	if err := os.WriteFile(file, []byte("name: cart\nimage: none\nroutes: [/cart]\nredirect: {/old: /cart}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := clitest.Run(t, "--addr", node.Socket, "apply", "-f", file, "--dry-run")
	if want := "add /old to routes"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("apply printed %q, %v, want an error with %q", out, err, want)
	}
}
