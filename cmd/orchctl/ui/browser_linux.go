package ui

import (
	"os"
	"os/exec"
)

// browserCommand returns the command that opens the dashboard, or nil if there is no desktop.
func browserCommand(server *Server) *exec.Cmd {
	if os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") == "" {
		return nil
	}
	return exec.Command("xdg-open", server.NewOwnerLink())
}
