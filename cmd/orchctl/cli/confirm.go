package cli

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// StdinIsTerminal reports whether the user can be prompted.
func StdinIsTerminal(cmd *cobra.Command) bool {
	return IsTerminal(cmd.InOrStdin())
}

// IsTerminal reports whether stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), GetTermios)
	return err == nil
}

// Confirm is AskConfirmation, unless yes is set.
func (s *Session) Confirm(cmd *cobra.Command, yes bool, question string) error {
	if yes {
		return nil
	}
	return s.AskConfirmation(cmd, question)
}

// AskConfirmation prompts before an irreversible action. Without a terminal it returns an error that points
// to --yes.
func (s *Session) AskConfirmation(cmd *cobra.Command, question string) error {
	if _, isFile := cmd.InOrStdin().(*os.File); isFile && !StdinIsTerminal(cmd) {
		return errors.New("nothing was done: there is no terminal to prompt on; pass --yes to confirm")
	}
	fmt.Fprintf(s.Stderr, "%s [y/N] ", question)
	line, err := bufio.NewReader(PromptInput(cmd.Context(), cmd.InOrStdin())).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); err == nil && (answer == "y" || answer == "yes") {
		return nil
	}
	return errors.New("nothing was done")
}
