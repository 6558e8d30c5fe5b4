package ui

import (
	"fmt"
	"os/exec"
	"strings"
)

// browserCommand returns the command that opens the dashboard. Unlike open, osascript takes the link
// on standard input, where other users cannot read it.
func browserCommand(server *Server) *exec.Cmd {
	cmd := exec.Command("osascript")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("open location %q\n", server.NewLink()))
	return cmd
}
