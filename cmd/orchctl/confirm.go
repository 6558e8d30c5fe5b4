package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// stdinIsTerminal says whether a person can be asked.
func stdinIsTerminal(cmd *cobra.Command) bool {
	return isTerminal(cmd.InOrStdin())
}

// isTerminal says whether a stream is one that a person sits at.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// confirm asks before something that can not be undone. Where nobody can be asked it
// says how to go on without.
func (a *app) confirm(cmd *cobra.Command, yes bool, question string) error {
	if yes {
		return nil
	}
	if _, isFile := cmd.InOrStdin().(*os.File); isFile && !stdinIsTerminal(cmd) {
		return errors.New("nothing was done: give --yes to do it, since there is no terminal to ask at")
	}
	fmt.Fprintf(a.stderr, "%s [y/N] ", question)
	line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); err == nil && (answer == "y" || answer == "yes") {
		return nil
	}
	return errors.New("nothing was done")
}

// acceptYes lets scripts pass --yes to a command that changes a service and never asks.
func acceptYes(cmd *cobra.Command) {
	cmd.Flags().BoolP("yes", "y", false, "accepted for scripts; this command never asks")
}
