package apply

import (
	"io"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// confirm shows the plans, and asks for confirmation if a running service changes. In a terminal,
// it also asks before anything is shared with another project, or with a writer outside the file. As
// JSON, the plans are printed only with their outcome.
func (a *applier) confirm(plans []Result) error {
	if err := a.showPlans(plans); err != nil {
		return err
	}
	a.printDataWarnings()

	shares := !a.share && a.hasTerminal() &&
		slices.ContainsFunc(plans, func(p Result) bool { return len(p.SharedUses)+len(p.OtherWriters) > 0 })
	needsConsent := changesRunningService(plans) || shares
	if a.dry || !needsConsent {
		return nil
	}
	return a.askToConfirm("Apply these changes?")
}

// showPlans prints the plans, except for their warnings of lost data, which it leaves to printDataWarnings.
func (a *applier) showPlans(plans []Result) error {
	a.warnOfPrunedWayBack(plans)

	if a.Output == "json" {
		for _, d := range a.deployments {
			a.warnOfCheckpoint(a.Stderr, d)
		}
		a.warnOfLostWrites(plans)
		return nil
	}

	for _, d := range a.deployments {
		a.readShownNotes(d.project)
	}

	if err := a.printPlans(plans); err != nil {
		return err
	}

	a.noteAwaitedProtections(plans)
	a.noteIsolation()
	a.printNetworkNotes(plans)
	for _, p := range plans { // below all plans, where they are seen at the prompt
		if len(p.NotInFile) > 0 {
			cli.PrintLine(a.Stdout, "note: services of the project that are not in this file, and left as they are: %s",
				strings.Join(p.NotInFile, ", "))
		}

		for _, use := range p.SharedUses {
			cli.PrintLine(a.Stdout, "warning: service %s shares with another project: %s", p.Service, use)
		}

		for _, warning := range slices.Concat(p.dataRisks(), p.BackupLosses, p.OtherWriters) {
			a.warnOfData("%s", warning)
		}
	}

	for _, d := range a.deployments {
		a.printCheckpoint(d)
	}

	a.warnOfLostWrites(plans)
	return nil
}

// changesRunningService reports whether any plan changes an existing service.
func changesRunningService(plans []Result) bool {
	return slices.ContainsFunc(plans, func(p Result) bool {
		updates := p.Base != 0 && !p.Idle() && !fitsUnchangedFile(p.Plan)
		return updates || p.pausesAnotherService() || len(p.BackupLosses) > 0
	})
}

// pausesAnotherService reports whether a plan takes a port from a service that is down meanwhile.
func (r Result) pausesAnotherService() bool {
	return slices.ContainsFunc(r.PortMoves, func(m api.PlanPortMove) bool { return m.Pause })
}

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
