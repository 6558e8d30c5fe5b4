package main

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"orch/cmd/orchctl/ui"
)

const getTermios, setTermios = unix.TIOCGETA, unix.TIOCSETA

const getUnreadBytes = 0x4004667f // FIONREAD

// browserCommand returns the command that opens the dashboard. Unlike open, osascript takes the link
// on standard input, where other users cannot read it.
func browserCommand(server *ui.Server) *exec.Cmd {
	cmd := exec.Command("osascript")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("open location %q\n", server.NewLink()))
	return cmd
}

func (a *app) devCommand() *cobra.Command {
	return &cobra.Command{
		Use: "dev", Short: "Run a local development cluster (needs Linux)", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("'orchctl dev' needs Linux: run it in a Linux virtual machine, or install a cluster with 'orchctl setup USER@HOST'")
		},
	}
}
