package apply

import (
	"io"

	"orch/cmd/orchctl/cli"
)

// prompts is how an apply reaches its user. The zero value has no terminal, and requires settings.yes.
type prompts struct {
	stdin io.Reader
	// confirm returns an error unless the user agrees.
	confirm func(question string) error
}

func (a *applier) hasTerminal() bool { return cli.IsTerminal(a.prompts.stdin) }

func (a *applier) promptInput() io.Reader { return cli.PromptInput(a.ctx, a.prompts.stdin) }

// canPrompt reports whether a user is there to choose, in a run that is neither scripted nor dry.
func (a *applier) canPrompt() bool { return !a.yes && !a.dry && a.hasTerminal() }

// canConfirm reports whether the user has agreed in advance, or can be asked.
func (a *applier) canConfirm() bool { return a.yes || a.hasTerminal() }

// promptMode is what a step does about a choice that no flag has made.
type promptMode int

const (
	promptIfPossible promptMode = iota
	neverPrompt
)

// askToConfirm returns an error unless the user agrees, or has done so in advance. The warnings of lost data
// come just above the question.
func (a *applier) askToConfirm(question string) error {
	a.printDataWarnings()
	if a.yes {
		return nil
	}
	defer a.pauseRenewals()()
	return a.prompts.confirm(question)
}
