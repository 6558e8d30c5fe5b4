package dashboard

import (
	"fmt"
	"os/exec"
	"strings"

	"orch/cmd/orchctl/ui"
)

// browserCommand returns the command that opens the dashboard. Unlike open, osascript takes the link
// on standard input, where other users cannot read it.
func browserCommand(server *ui.Server) *exec.Cmd {
	cmd := exec.Command("osascript")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("open location %q\n", server.NewLink()))
	return cmd
}
