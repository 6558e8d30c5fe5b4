package apply

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
)

const defaultCheckpointTimeout = 2 * time.Minute

// settings say how to apply. Most of them are a flag of 'orchctl apply', whose help explains them.
type settings struct {
	clash                             clashChoice
	why, dataFrom                     string
	imagesFrom                        string
	alwaysBuild, noBuild              bool
	yes, force, dry, prune            bool
	importData, startEmpty, takeOver  bool
	share, discardFiles               bool
	useVolumes                        map[string]string // see specFile.volumeChoices
	waitLimit, lockTimeout            time.Duration
	atomic, noCheckpoint              bool
	verbose                           bool
	rehearseOnly, rehearseFirst, keep bool
	checkpointTimeout                 time.Duration
	// projectChosen is set if the input's project holds even for a scoped user, and even if it is none.
	projectChosen bool
	// recordsCommit is set if the first file of the input is on disk, and so may be in a Git repository.
	recordsCommit bool
}

// applier is one apply.
type applier struct {
	*cli.Session
	settings
	// ctx is replaced during the run: holdLocks makes it end with the locks, and readOnlyProjectsOf narrows it.
	ctx     context.Context
	prompts prompts
	client  *api.Client // set by lock or convert
	// connectionFlags is set by newApplier; see connectionFlagsOf.
	connectionFlags func() []string
	// report is held back until the plans show whether anything changes.
	report composeReport
	notes  shownNotes
	// dataWarnings has the lines that end the plan; see warnOfData.
	dataWarnings bytes.Buffer
	// ownVolumes are the volumes, by their names in the cluster, that no other project may have.
	ownVolumes []string
	projects   projectState
	locks      *projectLocks   // set by lock
	outside    outsideServices // set by check
	// lookups gets its ID from run, and a new round from each planSpecs.
	lookups api.ImageLookups
	// deployments has one entry for each project. It is set by planDeployments.
	deployments []*deployment
	// otherTarget is nil for a plain apply; see target.
	otherTarget target
	promotion   promotion // set by promote, or by the push of a rehearsal
	// reported is set once the file's notes have been printed.
	reported bool
	// named has the services of the command line, by their names in the cluster.
	named []string
	// retried has the failed services that this run restarts.
	retried []string
	// deploying is set once the command may have changed a service.
	deploying bool
	// repeated is the deployment that the command only waits for again, or 0; see renewDeadline.
	repeated  uint64
	rolledOut rolledOut // set by wait
}

// run carries out the steps of an apply: lock, convert, check, build, plan, confirm, checkpoint, apply
// and wait. The target has those that differ in a preview or a rehearsal.
func (a *applier) run(input compose.Input) (err error) {
	a.lookups.ID = rand.Text()
	if !a.dry {
		a.Requests.RideOutElections(a.ctx)
	}

	unlock, err := a.lock(input)
	defer func() { err = unlock(err) }()
	if err != nil {
		return err
	}
	err = a.applyInput(input)
	if err == nil {
		err = a.waitForAdoptedContainers()
	}
	if err == nil {
		return a.waitForHealthChecks()
	}
	if !a.deploying && errors.Is(err, context.Canceled) {
		return cli.ExplainInterrupt(a.ctx, err, "no service was changed")
	}
	return err
}

func (a *applier) applyInput(input compose.Input) error {
	file, specs, err := a.convert(input)
	if err != nil {
		return err
	}
	defer a.printDataWarnings()    // if the command ends without a question
	defer a.printReport(withNotes) // if a step fails before plan has printed it

	if err := a.checkAtomic(specs); err != nil {
		return err
	}
	if err := a.checkHealthPaths(specs); err != nil {
		return err
	}
	if err := a.checkAddressRules(file, specs); err != nil {
		return err
	}

	volumes, err := a.check(file, specs)
	if err != nil {
		return err
	}

	a.warnOfDockerResolver(file, specs)
	a.warnOfRedirectLoops(file, specs)
	a.readOnlyProjectsOf(specs)
	if a.takeOver {
		return a.takeOverFrom(input, change{file: file, specs: specs}, volumes)
	}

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
	if err != nil {
		return err
	}

	planned := change{file, specs, plans, imports}
	if err := a.checkWrittenFiles(planned); err != nil {
		return err
	}
	if err := a.planDeployments(input, specs, plans); err != nil {
		return err
	}
	if a.atomic { // later, the error would undo a deployment that has not failed
		if err := uncheckedImagesError(plans); err != nil {
			return err
		}
	}

	a.warnOfUnlistedHosts(specs)
	return a.target().deploy(planned)
}

// requestContext returns a context that expires after --timeout. Each request gets its own, so that
// builds and prompts do not count.
func (a *applier) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(a.ctx, a.Timeout)
}

func (a *applier) disconnect() {
	if a.client != nil {
		a.client.Close()
	}
}
