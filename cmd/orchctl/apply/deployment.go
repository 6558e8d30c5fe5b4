package apply

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// deployment is what the command does to one project.
type deployment struct {
	project string
	// request has in Remaining the services that are yet to be changed.
	request          fsm.DeploymentRequest
	checkpoint       api.CheckpointPlan // the zero value if it needs none
	migrates         bool
	newImageOnVolume bool
}

// changesData reports whether the deployment is likely to change the format of data, and not just able to.
func (d *deployment) changesData() bool { return d.migrates || d.newImageOnVolume }

// planDeployments sets a.deployments, with the checkpoints that they need.
func (a *applier) planDeployments(in compose.Input, specs []appspec.Spec, plans []Result) error {
	request := fsm.DeploymentRequest{ID: rand.Text(), Command: fsm.CommandApply,
		Why: a.why, ImagesFrom: a.imagesFrom, ImagesCommit: a.promotion.commit, Atomic: a.atomic}
	request.Commit, request.Subject = a.readCommit(in)

	if a.atomic {
		request.Wait = appspec.Duration(a.waitLimit)
	}

	for i, spec := range specs {
		required := slices.IndexFunc(spec.Volumes, func(v appspec.Volume) bool {
			return v.Backup != nil && v.Backup.Checkpoint == appspec.CheckpointRequired
		})
		if required >= 0 && spec.Project == "" && !plans[i].Idle() && !a.noCheckpoint {
			return requiredCheckpointError(fmt.Errorf("volume %s can have no checkpoint: service %s needs a project",
				spec.Volumes[required].Name, spec.Name))
		}
	}

	for _, project := range projectsOf(specs) {
		d := &deployment{project: project, request: request}
		a.deployments = append(a.deployments, d)

		var changes, newImage bool
		for _, i := range deletionsFirst(plans) {
			p := plans[i]
			owner := specs[0].Project // a dropped service has no spec
			if !p.Dropped {
				owner = specs[i].Project
			}
			if owner != project {
				continue
			}

			if !p.Idle() {
				d.request.Remaining = append(d.request.Remaining, p.Service)
			}

			changes = changes || !p.Idle() || p.StartPending
			d.migrates = d.migrates || p.Migrates
			newImage = newImage || p.NewImage
			d.newImageOnVolume = d.newImageOnVolume || p.NewImageOnVolume
		}

		d.request.Migrates = d.changesData() || newImage
		if changes && d.request.Migrates && !a.target().isDisposable() {
			if err := a.planCheckpoint(d, specs); err != nil {
				return err
			}
		}

		// Without a checkpoint, a new image alone is no reason to give a repeated apply its own deployment.
		d.request.Migrates = d.changesData() || a.getsCheckpoint(d)
	}

	return nil
}

// withDeployment returns the context for the change of a service, which then no longer counts as remaining.
func (a *applier) withDeployment(ctx context.Context, service string) context.Context {
	for _, d := range a.deployments {
		if i := slices.Index(d.request.Remaining, service); i >= 0 {
			d.request.Remaining, d.request.Notes = d.request.Remaining[i+1:], a.notes.current
			return api.WithDeployment(ctx, d.request)
		}
	}
	return ctx
}

// commitHashRE captures the short form of a hash.
var commitHashRE = regexp.MustCompile(`^([0-9a-f]{7})[0-9a-f]*$`)

// readCommit returns the HEAD of the repository that has the first file, and its subject. If Git cannot say, as when
// a CI job's container does not own the checkout, it returns the commit of the job, or "".
func (a *applier) readCommit(in compose.Input) (commit, subject string) {
	if !a.recordsCommit {
		return "", ""
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	git := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, "git", args...)
		cmd.Dir = filepath.Dir(in.Files[0].Name)
		out, err := cmd.Output()
		return strings.TrimSpace(string(out)), err
	}

	head, err := git("-c", "log.showSignature=false", "log", "-1", "--format=%h %s")
	if err != nil {
		return commitOfCI()
	}

	commit, subject, _ = strings.Cut(head, " ")

	// An untracked file reaches an image or a mounted directory like any other.
	changes, err := git("--no-optional-locks", "status", "--porcelain", "--untracked-files=normal")
	if err != nil || changes != "" {
		commit += fsm.DirtySuffix
	}

	return commit, shortenSubject(subject)
}

// commitOfCI returns the commit of a job in GitHub Actions or GitLab CI. Only the latter has the subject.
func commitOfCI() (commit, subject string) {
	match := commitHashRE.FindStringSubmatch(cmp.Or(os.Getenv("GITHUB_SHA"), os.Getenv("CI_COMMIT_SHA")))
	if match == nil {
		return "", ""
	}
	return match[1], shortenSubject(os.Getenv("CI_COMMIT_TITLE"))
}

// shortenSubject keeps a subject within the limit of the header that carries it.
func shortenSubject(subject string) string { return fmt.Sprintf("%.*s", fsm.MaxReason, subject) }
