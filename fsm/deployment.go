package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// maxDeployments is how many deployments a project keeps.
const maxDeployments = 10

// The values of Deployment.Command.
const (
	CommandApply    = "apply"
	CommandRollback = "rollback"
	CommandRestart  = "restart"
	CommandEnv      = "env"
	// CommandDown and CommandRemove only remove services; see Deployment.IsRemoval.
	CommandDown   = "down"
	CommandRemove = "service rm"
	// CommandUpgrade records what a project ran when the cluster reached DeploymentLevel.
	CommandUpgrade = "upgrade"
)

// Incomplete is the outcome of a deployment whose command has yet to change some services.
const Incomplete Outcome = "incomplete"

// ProjectHistory has the deployments of a project, and what it takes to undo them.
type ProjectHistory struct {
	Project     string       `json:"project"`
	Deployments []Deployment `json:"deployments,omitempty"` // oldest first
	Checkpoints []Checkpoint `json:"checkpoints,omitempty"` // oldest first
	Rollback    DataRollback `json:"rollback,omitzero"`
}

// Deployment is what one command did to one project. It is only a record: services roll out by themselves.
// Its states follow from several fields, so ask its methods for them.
type Deployment struct {
	Number uint64 `json:"number"` // from 1
	Index  uint64 `json:"index"`  // of its first change
	At     int64  `json:"at"`     // timestamp, ms
	By     string `json:"by,omitempty"`
	// Request is that of its first change, with the ID and Remaining of the latest.
	Request DeploymentRequest `json:"request"`
	// Services are those that the project had afterwards, by name.
	Services []DeployedService `json:"services,omitempty"`
	// Dropped are the services that it removed, or stopped as a rollback.
	Dropped []string `json:"dropped,omitempty"`
	// RemovedVolumes are the keys of the volumes of its services that were removed since. A checkpoint without them
	// stays partial.
	RemovedVolumes []string `json:"removed_volumes,omitempty" level:"20"`
	// Outcome and Reason are set if the result does not follow from Services; see Result.
	Outcome Outcome `json:"outcome,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	// AfterFailure marks a restart or rollback that keeps the data of an unsuccessful deployment.
	AfterFailure bool `json:"after_failure,omitempty"`
	// Deadline (ms) is when the leader rolls back an 'apply --atomic' that has not finished; see AwaitsDeadline.
	Deadline int64 `json:"deadline,omitempty" level:"20"`
	// DeadlineScope limits that rollback. It is the scope of the last scoped user who set or renewed the deadline.
	DeadlineScope UserScope `json:"deadline_scope,omitempty" level:"20"`

	// To is the deployment that it returned to, as a rollback or after it had failed.
	To uint64 `json:"to,omitempty"`
	// Volumes are those that a rollback with data restores, and Undo the To that undoes it.
	Volumes []string `json:"volumes,omitempty"`
	Undo    uint64   `json:"undo,omitempty"`

	// Migrated is set once a before command or a one-time service has started for it, and NewImage once
	// another image has started on a volume.
	Migrated bool `json:"migrated,omitempty"`
	NewImage bool `json:"new_image,omitempty"`
	// OtherImage is set once any service has started another image, which may migrate as it starts.
	OtherImage bool `json:"other_image,omitempty" level:"21"`
	// MigratedBy are the services whose migrations have started, and MigratedAt is the timestamp (ms) of the first.
	MigratedBy []string `json:"migrated_by,omitempty" level:"20"`
	MigratedAt int64    `json:"migrated_at,omitempty" level:"20"`
	// NextCheckpoint is the first checkpoint after it. MigratedNext is set if that cannot fit its code; see
	// HasFittingCheckpoint. They are stored here because the deployments in between may be dropped.
	NextCheckpoint uint64 `json:"next_checkpoint,omitempty"`
	MigratedNext   bool   `json:"migrated_next,omitempty"`
	// ImageBeforeCheckpoint is set if another image was deployed between it and NextCheckpoint.
	ImageBeforeCheckpoint bool `json:"image_before_checkpoint,omitempty" level:"21"`
	// NextMigration is a timestamp (ms) just before the first migration after it started, or 0.
	NextMigration int64 `json:"next_migration,omitempty" level:"19"`
}

// DeployedService is a service in a deployment.
type DeployedService struct {
	Name string `json:"name"`
	// Revision is the one that it had afterwards, or 0 if it has been removed since.
	Revision uint64 `json:"revision,omitempty"`
	// Rollout is the revision that the deployment made if Changed is set, or else found unfinished.
	// Outcome is that revision's.
	Rollout uint64  `json:"rollout,omitempty"`
	Changed bool    `json:"changed,omitempty"`
	Outcome Outcome `json:"outcome,omitempty"`
	// Stopped is set while the rollout waits for a user to start the service.
	Stopped bool `json:"stopped,omitempty"`
}

// Result returns the outcome of the deployment as a whole. Stopped services count only if it has changed
// no others.
func (d Deployment) Result() Outcome {
	counts := func(s DeployedService) bool { return s.Outcome != "" && !s.Stopped }
	allCount := !slices.ContainsFunc(d.Services, counts) && !d.HasUndo()

	has := func(o Outcome) bool {
		return slices.ContainsFunc(d.Services, func(s DeployedService) bool {
			return s.Outcome == o && (allCount || counts(s))
		})
	}

	switch {
	case d.Outcome != "":
		return d.Outcome
	case has(Failed):
		return Failed
	case len(d.Request.Remaining) > 0:
		return Incomplete
	case has(Rolling):
		return Rolling
	case has(Replaced):
		return Replaced
	}

	return Good
}

// Service returns the entry of a service.
func (d Deployment) Service(name string) (DeployedService, bool) {
	if i, ok := findEntry(d.Services, name); ok {
		return d.Services[i], true
	}
	return DeployedService{}, false
}

func findEntry(s []DeployedService, name string) (int, bool) {
	return sort.Find(len(s), func(i int) int { return cmp.Compare(name, s[i].Name) })
}

func findHistory(s []ProjectHistory, project string) (int, bool) {
	return sort.Find(len(s), func(i int) int { return cmp.Compare(project, s[i].Project) })
}

// History returns the history of a project, which is empty below DeploymentLevel.
func (s *State) History(project string) ProjectHistory {
	if i, ok := findHistory(s.Histories, project); ok {
		return s.Histories[i]
	}
	return ProjectHistory{Project: project}
}

// last returns the latest deployment that matches, or the zero value.
func (h ProjectHistory) last(matches func(Deployment) bool) Deployment {
	for _, d := range slices.Backward(h.Deployments) {
		if matches(d) {
			return d
		}
	}
	return Deployment{}
}

// Latest returns the latest deployment, or the zero value.
func (h ProjectHistory) Latest() Deployment { return h.last(func(Deployment) bool { return true }) }

// IsRemoval reports whether d is the line of a 'down' or a 'service rm', to which nothing returns.
func (d Deployment) IsRemoval() bool { return IsRemovalCommand(d.Request.Command) }

// IsRemovalCommand reports whether a DeploymentRequest.Command only removes services.
func IsRemovalCommand(command string) bool { return command == CommandDown || command == CommandRemove }

// Current returns the deployment that gave the services their revisions: the latest that is no removal.
func (h ProjectHistory) Current() Deployment {
	return h.last(func(d Deployment) bool { return !d.IsRemoval() })
}

// Deployment returns the deployment with that number.
func (h ProjectHistory) Deployment(number uint64) (Deployment, error) {
	d := h.last(func(d Deployment) bool { return d.Number == number })
	if d.Number == 0 {
		return d, fmt.Errorf("%w: project %s has no deployment %d; run 'orchctl history -p %[2]s' to list them",
			ErrOutOfRange, h.Project, number)
	}
	return d, nil
}

// LastSuccessful returns the deployment that the failed attempts since would be undone to, or the zero value.
func (h ProjectHistory) LastSuccessful() Deployment {
	return h.last(Deployment.isSuccessful)
}

// isSuccessful reports whether the deployment has left code and data that fit each other.
func (d Deployment) isSuccessful() bool {
	if d.dataRollbackState() == dataRollbackFinished {
		// Its services need not be healthy. Outcome is Failed only if they had failed when it was rolled back in turn.
		return d.Outcome != Failed
	}
	return d.Result() == Good && !d.AfterFailure && !d.IsRemoval()
}

// IsOneTime reports whether the service runs to completion, as a migration does.
func (sv Service) IsOneTime() bool {
	return sv.Spec.RunOnce || (sv.Spec.MayComplete() && sv.hasFinishedRun())
}

// checkHistories checks that the histories are sorted and bounded, and that an unfinished rollback is the
// latest deployment.
func checkHistories(s *State) error {
	for i, h := range s.Histories {
		_, exists := s.Project(h.Project)
		outOfOrder := i > 0 && s.Histories[i-1].Project >= h.Project
		switch {
		case !exists || outOfOrder:
			return fmt.Errorf("the history of project %q is out of order, or has no project", h.Project)
		case len(h.Deployments) > maxDeployments || len(h.Checkpoints) > 2*maxCheckpoints+1:
			return fmt.Errorf("project %s has too many deployments or checkpoints", h.Project)
		case h.Rollback.InProgress() && h.Latest().Outcome != Rolling:
			return fmt.Errorf("the rollback of project %s is not its latest deployment", h.Project)
		}
	}
	return nil
}

// DeploymentRequest says which deployment the change of a service belongs to.
type DeploymentRequest struct {
	// ID is chosen by the client. It is the same for all changes of one command.
	ID      string `json:"id"`
	Command string `json:"command"`
	Commit  string `json:"commit,omitempty"`
	Why     string `json:"why,omitempty"`
	// Subject is the first line of the commit's message.
	Subject string `json:"subject,omitempty" level:"20"`
	// Remaining are the services that the command changes after this one.
	Remaining []string `json:"remaining,omitempty"`
	// Checkpoint was taken for it. NoCheckpoint is set if it needed one and has none.
	Checkpoint   uint64 `json:"checkpoint,omitempty"`
	NoCheckpoint bool   `json:"no_checkpoint,omitempty"`
	// Atomic is set if it is undone after a failure. With Wait, the leader does that if the client is gone.
	Atomic bool             `json:"atomic,omitempty"`
	Wait   appspec.Duration `json:"wait,omitempty" level:"20"`
	// Migrates is set if the command runs a migration, or starts another image on data that get a checkpoint.
	Migrates bool `json:"migrates,omitempty" level:"20"`
	// ImagesFrom is the project whose images it deploys, and ImagesCommit the commit that those were built from.
	ImagesFrom   string `json:"images_from,omitempty"`
	ImagesCommit string `json:"images_commit,omitempty"`
	// Notes are the checksums of the notes that applied to it, so that later commands need not repeat them.
	Notes []uint32 `json:"notes,omitempty"`
}

// MaxDeploymentNotes limits DeploymentRequest.Notes.
const MaxDeploymentNotes = 128

// DirtySuffix ends the Commit of a working tree that has changed or untracked files.
const DirtySuffix = "-dirty"

// MayContinue reports whether the command may be taken for the repeat of an interrupted one. An empty or dirty
// commit may stand for another release, whose migration needs a checkpoint of its own.
func (r DeploymentRequest) MayContinue() bool {
	identifiesRelease := r.Commit != "" && !strings.HasSuffix(r.Commit, DirtySuffix)
	return identifiesRelease || !r.Migrates
}

// IsContinuedBy reports whether a command that changes these services repeats d, which was interrupted.
// One that has needed a checkpoint of its own does not.
func (d Deployment) IsContinuedBy(r DeploymentRequest, services []string) bool {
	if d.Result() != Incomplete || r.Checkpoint != 0 || !r.MayContinue() {
		return false
	}
	sameCommand := d.Request.Command == r.Command && d.Request.Commit == truncate(r.Commit)
	changesOnlyRemaining := len(services) > 0 && len(without(services, d.Request.Remaining...)) == 0
	return sameCommand && changesOnlyRemaining
}

// truncated returns the request within the limits of the state.
func (r DeploymentRequest) truncated() DeploymentRequest {
	r.ID = truncate(r.ID)
	r.Command = truncate(r.Command)
	r.Commit = truncate(r.Commit)
	r.Why = truncate(r.Why)
	r.Subject = truncate(r.Subject)
	r.ImagesFrom = truncate(r.ImagesFrom)
	r.ImagesCommit = truncate(r.ImagesCommit)
	r.Notes = r.Notes[:min(len(r.Notes), MaxDeploymentNotes)]
	return r
}

// sameImage reports whether two revisions run one image, as far as that is known.
func sameImage(a, b Revision) bool {
	if a.ImageKey() != "" && a.ImageKey() == b.ImageKey() {
		return true
	}
	return a.Spec.Image == b.Spec.Image && !a.Retagged(b.Spec, Image{b.ImageID, b.Fingerprint, b.Digest})
}

// BringsNewImage reports whether the newest revision of a service runs an image on data that another
// image has written.
func (s *State) BringsNewImage(sv Service) bool {
	newest := sv.Newest()
	isRollback := newest.From != 0
	if isRollback || newest.Outcome == Good {
		return false
	}
	good, hasRun := sv.LastGood()
	if hasRun && sameImage(good, newest) {
		return false
	}
	return slices.ContainsFunc(sv.Spec.Volumes, func(v appspec.Volume) bool {
		_, had := good.Spec.Volume(v.Name)
		return s.ScopeOf(v) != appspec.ScopeNode && (had || len(s.VolumeUsers(v.Name)) > 1)
	})
}

// BringsOtherImage reports whether the newest revision of a service is about to run another image in a project that
// has worked before. Most applications migrate as they start, also the data in another service's volume.
func (s *State) BringsOtherImage(sv Service) bool {
	newest := sv.Newest()
	isRollback := newest.From != 0
	if isRollback || newest.Outcome == Good {
		return false
	}

	good, hasRun := sv.LastGood()
	if !hasRun {
		return s.History(sv.Spec.Project).LastSuccessful().Number != 0
	}

	// Until a rollback has finished, the last good image is still the one that it has left.
	previous, _ := sv.keptRevision(newest.Number - 1)
	if previous.From != 0 && !sameImage(previous, newest) {
		return true
	}

	return !sameImage(good, newest)
}

// deployedOtherImage reports whether a project got another image after a deployment, and before a time (ms).
func (s *State) deployedOtherImage(project string, since Deployment, until int64) bool {
	for _, sv := range s.ProjectServices(project) {
		entry, _ := since.Service(sv.Name)
		had, kept := sv.keptRevision(entry.Revision)

		for _, r := range sv.Revisions {
			isBetween := r.Number > entry.Revision && r.At > since.At && r.At <= until
			if isBetween && (!kept || !sameImage(had, r)) {
				return true
			}
		}
	}

	return false
}

// ErrLocked means that another apply has the lock of a project.
var ErrLocked = errors.New("is locked")

// ApplyLockTTL is how long a lock lasts unless its holder renews it.
const ApplyLockTTL = 30 * time.Second

// ApplyLock lets one apply at a time work on a project, which need not have a record. It is advisory:
// only FinishAtomic waits for it. No loop has to react to it at once, so it leaves State.Changed as it is.
type ApplyLock struct {
	// Project is PARENT/NAME for a preview, so that a user's scope can cover one that does not exist yet.
	Project string `json:"project"`
	ID      string `json:"id"` // chosen by the holder
	By      string `json:"by,omitempty"`
	Since   int64  `json:"since"`   // ms
	Expires int64  `json:"expires"` // ms
}

// clearStartPending reports whether a service had Service.StartPending. Stopping it ends that too.
func (d *draft) clearStartPending(service string) bool {
	if sv, _ := d.Service(service); !sv.StartPending {
		return false
	}
	s, _ := d.editService(service)
	s.StartPending = false
	s.Index = d.index
	d.Changed = d.index
	return true
}

// The kinds of event with which the leader ends an 'apply --atomic' that has not succeeded.
const (
	EventAtomicRolledBack = "atomic-rolled-back"
	EventAtomicRefused    = "atomic-rollback-refused"
)

// AwaitsDeadline reports whether the leader has yet to finish d, provided that it is the latest deployment.
func (d Deployment) AwaitsDeadline() bool { return d.Deadline != 0 && d.RollbackType() == NoRollback }

// latestAttempt returns the latest deployment with only the rollouts that decide its --atomic: its own, and those of
// the earlier attempts that a rollback would also undo.
func (h ProjectHistory) latestAttempt() Deployment {
	before := h.beforeAtomicAttempts().Number
	last := h.Latest()
	last.Services = filter(last.Services, func(entry DeployedService) bool {
		return slices.ContainsFunc(h.Deployments, func(d Deployment) bool {
			made, _ := d.Service(entry.Name)
			return d.Number > before && made.Changed && made.Rollout == entry.Rollout
		})
	})
	return last
}

// servicesWith returns the services whose rollout has that outcome. Like orchctl, it ignores stopped ones.
func (d Deployment) servicesWith(outcome Outcome) (names []string) {
	for _, entry := range d.Services {
		if entry.Outcome == outcome && !entry.Stopped {
			names = append(names, entry.Name)
		}
	}
	return names
}

// isRolledOut reports whether no service has failed, and none is left to wait for.
func (d Deployment) isRolledOut() bool {
	return len(d.Request.Remaining)+len(d.servicesWith(Rolling))+len(d.servicesWith(Failed)) == 0
}

// atomicFailure says why a deployment is rolled back.
func (d Deployment) atomicFailure() string {
	if failed := d.servicesWith(Failed); len(failed) > 0 {
		return "the update of " + strings.Join(failed, ", ") + " failed"
	}
	late := slices.Concat(d.servicesWith(Rolling), d.Request.Remaining)
	return fmt.Sprintf("the update of %s did not finish within --wait %s",
		strings.Join(slices.Compact(slices.Sorted(slices.Values(late))), ", "),
		appspec.FormatDuration(time.Duration(d.Request.Wait)))
}

// AtomicDue reports whether FinishAtomic is due for a project. A rollback waits for the project's lock: its holder
// either rolls back itself, or has planned its changes on what runs now.
func (s *State) AtomicDue(project string, now int64) bool {
	h := s.History(project)
	if !h.Latest().AwaitsDeadline() {
		return false
	}
	last := h.latestAttempt()
	if last.isRolledOut() {
		return true
	}
	if slices.ContainsFunc(s.ApplyLocks, func(l ApplyLock) bool { return l.Project == project && l.Expires > now }) {
		return false
	}
	return now >= last.Deadline || len(last.servicesWith(Failed)) > 0
}
