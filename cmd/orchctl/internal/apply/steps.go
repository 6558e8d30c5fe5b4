// Package apply implements 'orchctl apply', which turns spec files and Compose files into running
// services. Start reading at applier.run. No service or volume changes before the confirmation.
package apply

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/specfile"
	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// applier is one run of the command.
type applier struct {
	*cli.Session
	applyFlags
	cmd    *cobra.Command
	client *api.Client // set by lock or convert
	// report is held back until the plans show whether anything changes.
	report composeReport
	notes  shownNotes
	// ownVolumes are the volumes, by their names in the cluster, that no other project may have.
	ownVolumes []string
	projects   projectState
	locks      *projectLocks   // set by lock
	outside    outsideServices // set by check
	// deployments has one entry for each project. It is set by planDeployments.
	deployments []*deployment
	// otherTarget is nil for a plain apply; see target.
	otherTarget target
	promotion   promotion // set by promote, or by the push of a rehearsal
	// reported is set once the file's notes have been printed.
	reported bool
	// retried has the failed services that this run restarts.
	retried []string
}

// run carries out the steps of an apply: load, lock, convert, check, build, plan, confirm, checkpoint,
// apply and wait. Each is in the file of its name, and target has those that differ in a preview or a rehearsal.
func (a *applier) run() (err error) {
	input, err := a.load()
	if err != nil {
		return err
	}
	defer a.disconnect()
	unlock, err := a.lock(input)
	defer func() { err = unlock(err) }()
	if err != nil {
		return err
	}
	return a.applyInput(input)
}

func (a *applier) applyInput(input compose.Input) error {
	file, specs, err := a.convert(input)
	if err != nil {
		return err
	}
	defer a.printReport(false) // if a step fails before plan has printed it
	if err := a.checkAtomic(specs); err != nil {
		return err
	}
	volumes, err := a.check(file, specs)
	if err != nil {
		return err
	}
	a.readOnlyProjectsOf(specs)
	var draft draftPlans
	if a.imagesFrom != "" {
		draft, err = a.promote(file, specs)
	} else {
		draft, err = a.build(file, specs)
	}
	if err != nil {
		return err
	}
	plans, imports, err := a.plan(file, specs, volumes, draft)
	if err == nil {
		err = a.planDeployments(input, specs, plans)
	}
	if err == nil && a.atomic { // later, it would undo a deployment that has not failed
		err = uncheckedImagesError(plans)
	}
	if err != nil {
		return err
	}
	a.warnOfUnlistedHosts(specs)
	return a.target().deploy(change{file, specs, plans, imports})
}

// Quietly applies a complete spec without a prompt and without output on stdout. It replaces a service
// of that name in any project.
func Quietly(cmd *cobra.Command, session cli.Session, c *api.Client, spec fsm.Spec) error {
	session.Stdout = io.Discard
	a := &applier{Session: &session, applyFlags: applyFlags{yes: true, clash: clashFlags{adopt: true}}, cmd: cmd, client: c}
	specs := []fsm.Spec{spec}
	draft, err := a.build(specFile{}, specs)
	if err != nil {
		return err
	}
	return a.printOutcome(draft.plans, a.apply(change{specs: specs, plans: draft.plans}))
}

// Specs is 'orchctl apply --yes --wait WAIT' for specs that a command has made. Their names are the cluster's.
func Specs(ctx context.Context, session cli.Session, c *api.Client, wait time.Duration, specs ...fsm.Spec) (err error) {
	var input compose.Input
	for _, spec := range specs {
		content, err := specfile.Marshal(specfile.Normalize(spec))
		if err != nil {
			return err
		}
		input.Files = append(input.Files, compose.File{Name: spec.Name, Content: content})
	}
	session.ProjectFlag().Set("")
	a := &applier{Session: &session, cmd: &cobra.Command{}, client: c, applyFlags: applyFlags{
		source: fileFlags{files: []string{"-"}}, yes: true, waitLimit: wait, lockTimeout: defaultLockTimeout,
		checkpointTimeout: 2 * time.Minute}}
	a.cmd.SetContext(ctx)
	a.cmd.SetIn(strings.NewReader("")) // nothing is asked
	if err := a.readProjects(); err != nil {
		return err
	}
	unlock, err := a.lock(input)
	if err == nil {
		err = a.applyInput(input)
	}
	return unlock(err)
}

// requestContext returns a context that expires after --timeout. Each request gets its own, so that
// builds and prompts do not count.
func (a *applier) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(a.cmd.Context(), a.Timeout)
}

func (a *applier) disconnect() {
	if a.client != nil {
		a.client.Close()
	}
}
