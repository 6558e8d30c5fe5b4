package apply

import (
	"io"

	"orch/cmd/orchctl/internal/cli"
)

// prompts is how an apply reaches its user. The zero value has no terminal, and requires settings.yes.
type prompts struct {
	stdin io.Reader
	// confirm returns an error unless the user agrees.
	confirm func(question string) error
}

func (a *applier) hasTerminal() bool { return cli.IsTerminal(a.prompts.stdin) }

// askToConfirm returns an error unless the user agrees, or has done so in advance.
func (a *applier) askToConfirm(question string) error {
	if a.yes {
		return nil
	}
	defer a.pauseRenewals()()
	return a.prompts.confirm(question)
}
