package dashboard

import (
	"os"
	"os/exec"

	"orch/cmd/orchctl/ui"
)

// browserCommand returns the command that opens the dashboard, or nil if there is no desktop.
func browserCommand(server *ui.Server) *exec.Cmd {
	if os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") == "" {
		return nil
	}
	return exec.Command("xdg-open", server.NewOwnerLink())
}
