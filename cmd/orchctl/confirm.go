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

// stdinIsTerminal reports whether the user can be prompted.
func stdinIsTerminal(cmd *cobra.Command) bool {
	return isTerminal(cmd.InOrStdin())
}

// isTerminal reports whether stream is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), getTermios)
	return err == nil
}

// confirm prompts before an irreversible action. Without a terminal it returns an error that points
// to --yes.
func (a *app) confirm(cmd *cobra.Command, yes bool, question string) error {
	if yes {
		return nil
	}
	if _, isFile := cmd.InOrStdin().(*os.File); isFile && !stdinIsTerminal(cmd) {
		return errors.New("nothing was done: there is no terminal to prompt on; pass --yes to confirm")
	}
	fmt.Fprintf(a.stderr, "%s [y/N] ", question)
	line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); err == nil && (answer == "y" || answer == "yes") {
		return nil
	}
	return errors.New("nothing was done")
}
