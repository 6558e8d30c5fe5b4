package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Plan describes what applying a spec would do.
type Plan struct {
	Service string `json:"service"`
	// Base is the revision that the plan is based on, and Revision the one it would create. They
	// are equal if nothing changes.
	Base     uint64    `json:"base"`
	Revision uint64    `json:"revision"`
	Changes  []Change  `json:"changes"`
	Rows     []PlanRow `json:"rows"`
	// Digest is what the registry resolved the image name to. Note has further remarks, such as why
	// the registry was not queried.
	Digest string `json:"digest,omitempty"`
	Note   string `json:"note,omitempty"`
	// Missing is set if neither this node nor a registry is known to have the image.
	Missing bool `json:"missing,omitempty"`
	// ImageUnchecked is set if the tag may have moved unnoticed; see api.ResolvedImage.
	ImageUnchecked bool `json:"image_unchecked,omitempty"`
	RegistryDown   bool `json:"registry_down,omitempty"`
	// ImageWarning says that the plan deploys an image which was rolled back.
	ImageWarning string `json:"image_warning,omitempty"`
	// CodedNotes are the parts of Note.
	CodedNotes []fsm.CodedNote `json:"coded_notes,omitempty"`
	// Volumes are all volumes of the spec.
	Volumes []PlanVolume `json:"volumes,omitempty"`
	// BackupLosses say which backups end or are deleted, also of volumes that the spec no longer has.
	BackupLosses []string `json:"backup_losses,omitempty"`
	// SharedUses are the hosts, volumes and host paths of other projects that the service begins to use.
	SharedUses []fsm.SharedUse `json:"shared_uses,omitempty"`
	// UnsharedNetworks are its external networks that connect no projects without --share.
	UnsharedNetworks []fsm.UnsharedNetwork `json:"unshared_networks,omitempty"`
	// ImageVolumes are the image's VOLUMEs that the spec does not store, and in which the service
	// has no data yet. It is nil if the image's VOLUMEs are unknown.
	ImageVolumes []string `json:"image_volumes,omitzero"`
	// Memory is a warning that its containers fit on no node.
	Memory string `json:"memory,omitempty"`
	// Pause is set if requests wait between stopping the old container and the new one becoming
	// healthy. AvoidPause then names the keys that would avoid that.
	Pause      bool   `json:"pause,omitempty"`
	AvoidPause string `json:"avoid_pause,omitempty"`
	// Worker is set if the service is a worker afterwards. It is replaced stop-first, and no request waits for that.
	Worker bool `json:"worker,omitempty"`
	// StoresMarks is set if the spec must be applied although it is unchanged; see appspec.SpecMarks.
	StoresMarks bool `json:"stores_marks,omitempty"`
	// Reruns is set if a container that has failed and stayed down is started again.
	Reruns bool `json:"reruns,omitempty"`
	// Stopped is set if the service is stopped. It runs the new revision once it is started.
	Stopped bool `json:"stopped,omitempty"`
	// StartPending is set if an interrupted apply has created the service, or a rollback has stopped it.
	StartPending bool `json:"start_pending,omitempty"`
	// Removing is set if the service is being deleted. If that ends before the apply, it starts again at revision 1.
	Removing bool `json:"removing,omitempty"`
	// Before says what happens to the before command; nil if there is none and none is running.
	Before *PlanBefore `json:"before,omitempty"`
	// Migrates is set if a before command or a one-time service will run, and NewImageOnVolume if another
	// image will start on existing data. Either calls for a checkpoint.
	Migrates         bool `json:"migrates,omitempty"`
	NewImageOnVolume bool `json:"new_image_on_volume,omitempty"`
	// NewImage is set if another image will start, with or without a volume. That calls for a checkpoint too.
	NewImage bool `json:"new_image,omitempty"`
	// PortMoves are the containers of other services that have a port which the spec publishes.
	PortMoves []PlanPortMove `json:"port_moves,omitempty"`
	// StaleAliases are the new aliases that running containers still resolve to another service.
	StaleAliases []PlanStaleAlias `json:"stale_aliases,omitempty"`
	// AccessWarnings say where or when the access rules would not protect the service.
	AccessWarnings []string `json:"access_warnings,omitempty"`
	// PlacementWarnings say why containers would not run, or not on a node with the required labels.
	PlacementWarnings []string `json:"placement_warnings,omitempty"`
}

// Idle reports whether there is nothing to do.
func (p Plan) Idle() bool { return p.Revision == p.Base }

// PlanRow describes what happens to one container.
type PlanRow struct {
	Number int    `json:"number"`
	Node   string `json:"node"` // empty if the leader will choose
	Port   int    `json:"port"`
	// Action is "place" (a new container), "stand-in" (a temporary one that serves while others are
	// replaced), "renew" (drained and replaced, keeping its number and port) or "keep".
	Action string `json:"action"`
	Reason string `json:"reason"`
}

// Service returns what applying spec to v would do, given the resolved image. With restart, every
// container is replaced even if nothing has changed.
func Service(v *fsm.State, spec appspec.Spec, image fsm.Image, restart bool, parse AllowParser) Plan {
	sv, exists := v.Service(spec.Name)
	base := sv.Newest().Number
	p := Plan{Service: spec.Name, Base: base, Revision: base, Changes: []Change{}, Rows: []PlanRow{}}
	after := StateWithSpec(v, spec)
	p.Volumes, p.Stopped = planVolumes(v, after, spec), sv.Stopped && !sv.Asleep && !sv.Removing && !sv.StartPending
	p.StartPending, p.Removing = sv.StartPending && !sv.Removing, sv.Removing
	p.BackupLosses = v.BackupLosses(after)

	updated := stateAfterUpdate(v, spec, image, restart)
	next, _ := updated.Service(spec.Name)
	p.Before = planBefore(v, updated, spec)

	runsOneTimeService := next.IsOneTime() && len(next.FinishedContainers()) == 0
	p.Migrates = p.runsBefore() || runsOneTimeService
	p.NewImageOnVolume = updated.BringsNewImage(next)
	p.NewImage = updated.BringsOtherImage(next)
	p.Memory = memoryWarning(v, after, spec)
	p.PortMoves, p.StaleAliases = planPortMoves(v, after, spec), planStaleAliases(v, spec)
	p.AccessWarnings = bypassWarnings(spec)

	if v.AtLevel() >= fsm.ProjectLevel {
		p.SharedUses = v.SharedUses(spec)
		p.UnsharedNetworks = v.UnsharedNetworks(spec)
	}

	if !exists {
		p.Revision, p.ImageWarning = 1, rolledBackImageWarning(v, spec, image)
		for n := 1; n <= spec.Scale.Min; n++ {
			p.Rows = append(p.Rows, PlanRow{Number: n, Action: "place", Reason: "new service, starting with scale.min replicas"})
		}
		return p
	}

	p.Changes = Diff(sv.Spec, spec)
	retagged := sv.Newest().Retagged(spec, image)
	if retagged {
		p.Changes = append(p.Changes, retagChange(sv.Newest(), image))
	}
	p.Reruns = sv.AwaitsRerun()
	startsAgain := v.StoppedByRollback(sv) || p.Reruns
	if len(p.Changes) > 0 || restart || sv.Removing || startsAgain {
		p.Revision, p.ImageWarning = base+1, rolledBackImageWarning(v, spec, image)
	}

	applied, _ := after.Service(spec.Name)
	p.Worker = applied.IsWorker()
	p.StoresMarks = p.Idle() && (storesWorkerMark(v, spec) || storesSafeDefaultsMark(v, spec))

	renew := restart || retagged || !appspec.SameContainers(sv.Spec, spec)
	p.planRows(v, after, spec, renew)
	if v.AtLevel() < fsm.SafeDefaultsLevel { // from then on, a rollback keeps the rules
		p.AccessWarnings = append(p.AccessWarnings, failedUpdateWarnings(sv, spec, renew || p.runsBefore(), parse)...)
	}
	return p
}

// runsBefore reports whether the plan runs the service's before command.
func (p *Plan) runsBefore() bool { return p.Before != nil && p.Before.Runs }

// planRows describes what happens to the containers of an existing service. With renew, all are
// replaced. Otherwise only those that have a published port are.
func (p *Plan) planRows(v, after *fsm.State, spec appspec.Spec, renew bool) {
	stopsFirst := p.Worker || after.StopsFirst(spec) || stopsFirstForImageData(after, spec)
	highest, replaced := 0, 0
	for _, c := range v.Rows(spec.Name) {
		highest = max(highest, c.Number)
		isScaledIn := c.Desired == fsm.Draining && c.NextNode == "" && !c.Paused
		isSurplus := c.StandIn || c.StopSkipped || isScaledIn
		if isSurplus && c.Desired != fsm.Running { // it is only left to stop
			continue
		}

		row := PlanRow{Number: c.Number, Node: c.Node, Port: c.Port, Action: "keep", Reason: "unchanged"}
		if changesPort := after.PortOwner(c.Port) != "" && !spec.RunOnce; renew || changesPort {
			replaced++
			row.Action, row.Reason = "renew", fmt.Sprintf("drained once a stand-in is healthy, then replaced with %s", spec.Image)
			if stopsFirst {
				row.Reason = fmt.Sprintf("stopped first, then started with %s; no stand-in", spec.Image)
			}
			if changesPort {
				row.Reason += fmt.Sprintf("; gets another port, because %d is published", c.Port)
			}
		}

		for _, r := range after.VolumesOf(spec, c.Number) {
			if r.Node != "" && !after.SameLocation(r.Node, c.Node) {
				row.Action, row.Reason = "renew", fmt.Sprintf("moves to %s, which has volume %s", r.Node, r.Key)
			}
		}

		p.Rows = append(p.Rows, row)
	}

	applied, _ := after.Service(spec.Name)
	spec.Scale.Max = max(spec.Scale.Max, applied.Manual)
	hasClients := !spec.RunOnce && !p.Worker
	if p.Pause = stopsFirst && hasClients && pauses(spec, replaced, len(p.Rows)); p.Pause {
		p.AvoidPause = avoidPause(after, spec, len(p.Rows))
	}

	sv, _ := v.Service(spec.Name)
	p.Rows = planRuns(sv, spec, renew, p.Rows)
	if replaced == 0 || stopsFirst {
		return
	}

	reason := "starts first, and serves while a container changes its port"
	if renew {
		reason = fmt.Sprintf("starts first; the update is rolled back unless it is healthy within %s", appspec.FormatDuration(time.Duration(spec.Rollout.HealthyWithin)))
	}

	for i, port := range nextPorts(after, spec.PortBase, min(spec.Rollout.Parallel, replaced)) {
		p.Rows = append(p.Rows, PlanRow{Number: highest + 1 + i, Port: port, Action: "stand-in", Reason: reason})
	}
	slices.SortStableFunc(p.Rows, func(a, b PlanRow) int { return strings.Compare(b.Action, a.Action) }) // stand-ins first
}

// pauses reports whether a stop-first service has no container left while some of its rows are
// replaced.
func pauses(spec appspec.Spec, replaced, rows int) bool {
	return replaced > 0 && replaced == rows && min(rows, spec.Scale.Max) <= spec.Rollout.Parallel
}

// planRuns adds to a plan what happens to the finished containers of a service.
func planRuns(sv fsm.Service, spec appspec.Spec, renew bool, rows []PlanRow) []PlanRow {
	for _, f := range sv.FinishedContainers() {
		row := PlanRow{Number: f.Number, Node: f.Node, Action: "keep", Reason: "it has finished, and does not run again"}
		if renew || !spec.MayComplete() || f.StaysDown {
			row = PlanRow{Number: f.Number, Action: "place", Reason: "runs again, with " + spec.Image}
		}
		rows = append(rows, row)
	}
	return rows
}

// SetNotes sets CodedNotes and Note.
func (p *Plan) SetNotes(notes []fsm.CodedNote) {
	p.CodedNotes, p.Note = notes, strings.Join(fsm.NoteMessages(notes), "; ")
}

// Notes returns the notes of a plan for spec. imageNotes are what resolving the image has found.
func Notes(v *fsm.State, spec appspec.Spec, p Plan, imageNotes []fsm.CodedNote) []fsm.CodedNote {
	notes := slices.Concat(fsm.NewNotes("shared-volume", nil, sharedVolumeWarnings(v, spec)...),
		fsm.NewNotes("dropped-volume", nil, droppedVolumeNotes(v, spec)...),
		fsm.NewNotes("max-errors-unchecked", nil, maxErrorsNote(spec, p)),
		fsm.NewNotes("revision-failed", nil, failedRevisionNote(v, p)),
		fsm.NewNotes("takeover", nil, takeoverNote(v, spec)),
		fsm.NewNotes("shared-with", nil, sharedWithNote(v, spec)),
		fsm.NewNotes("client-address", nil, clientAddressNote(v, spec)),
		fsm.NewNotes("scale-target", nil, scaleTargetNote(spec, p)),
		fsm.NewNotes("manual-scale", nil, manualScaleNote(v, spec)),
		fsm.NewNotes("max-in-flight", nil, maxInFlightNote(v, spec, p)),
		fsm.NewNotes("worker", nil, workerNote(v, spec, p)),
		fsm.NewNotes("grace", nil, graceNote(v, spec, p)),
		fsm.NewNotes("env-kept", nil, keptEnvNote(v, spec)),
		fsm.NewNotes("env-set", nil, envSetNote(spec)), imageNotes)
	if sv, _ := v.Service(spec.Name); p.StartPending && !sv.IsOnlyForRun() {
		const message = "an interrupted apply or a rollback has left the service stopped, and this apply starts it"
		notes = append(notes, fsm.CodedNote{Code: "start-pending", Message: message})
	}
	return notes
}

// envSetNote names the variables of the file that have no effect.
func envSetNote(spec appspec.Spec) string {
	inFile := appspec.Spec{Env: spec.Env, SecretEnv: spec.SecretEnv}.Environment()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(inFile)), func(name string) bool {
		_, isSet := spec.EnvSet[name]
		return !isSet
	})
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("'orchctl env set' overrides the file's %s, until 'orchctl env unset'", strings.Join(names, ", "))
}

// maxErrorsNote warns if a plan leaves no old container to compare the new version with.
func maxErrorsNote(spec appspec.Spec, p Plan) string {
	if !spec.Rollout.LimitsErrors() || !p.Pause {
		return ""
	}
	return "rollout.max_errors cannot be checked, because the old version stops before the new one starts"
}

// failedRevisionNote keeps a repeated apply of a failed revision from looking like a success.
func failedRevisionNote(v *fsm.State, p Plan) string {
	if sv, _ := v.Service(p.Service); !p.Idle() || sv.Newest().Outcome != fsm.Failed {
		return ""
	}
	return fmt.Sprintf("revision %d has failed: see 'orchctl history %s', then apply a fix or run 'orchctl restart %[2]s'", p.Base, p.Service)
}

// PlanBefore describes how an apply affects a service's before command.
type PlanBefore struct {
	// Runs is set if the new revision starts the command.
	Runs bool   `json:"runs"`
	Note string `json:"note,omitempty"`
	// Continues is set if the command is running, and this apply lets it finish.
	Continues bool `json:"continues,omitempty"`
	// Failed is set if the command has failed, and only a restart would run it again.
	Failed bool `json:"failed,omitempty"`
	// Warning is set if a command is running and this apply stops it or waits for it.
	Warning string `json:"warning,omitempty"`
}

// stateAfterUpdate is StateWithSpec with the revision that an apply would create.
func stateAfterUpdate(v *fsm.State, spec appspec.Spec, image fsm.Image, restart bool) *fsm.State {
	c := fsm.PutService{Spec: spec, ImageID: image.ID, Fingerprint: image.Fingerprint, Digest: image.Digest, Shadowed: true,
		DataFrom: spec.Source.DataFrom}
	if restart {
		c.Restart = "plan"
	}
	after, _ := Try(v, c)
	return after
}

func planBefore(v, after *fsm.State, spec appspec.Spec) *PlanBefore {
	old, _ := v.Service(spec.Name)
	sv, _ := after.Service(spec.Name)
	var p PlanBefore
	continues := after.TaskWanted(sv)

	isRunning := v.TaskWanted(old) || (old.Task.Phase == fsm.Running && v.AtLevel() >= fsm.TaskLevel)
	if isRunning && !continues {
		r := old.TaskRevision()
		p.Warning = fmt.Sprintf("the before command of revision %d is still running on %s; it gets its stop signal, and is killed after %s",
			r.Number, old.Task.Node, appspec.FormatDuration(time.Duration(r.Spec.Grace)))
	}

	switch {
	case len(spec.Before) == 0 && p.Warning == "":
		return nil
	case len(spec.Before) == 0:
	case continues:
		p.Continues, p.Note = true, fmt.Sprintf("is running on %s, and continues", sv.Task.Node)
	case sv.NeedsBeforeTask() && sv.Task.Build == sv.Newest().TaskID() && sv.Task.Failed():
		p.Failed, p.Note = true, "has failed and does not run again; --force runs it"
	case sv.NeedsBeforeTask() && spec.BeforeTimeout != 0:
		p.Runs, p.Note = true, fmt.Sprintf("runs first, for at most %s", appspec.FormatDuration(time.Duration(spec.BeforeTimeout)))
	case sv.NeedsBeforeTask():
		p.Runs, p.Note = true, "runs first, with no time limit"
	case v.AtLevel() < fsm.TaskLevel:
		p.Note = "does not run: until 'orchctl upgrade --finish' it runs only for new containers"
	default:
		p.Note = "does not run: neither it nor the containers change"
	}

	if volume, single := after.SingleWriter(sv.Spec); single && p.Runs && len(v.VolumeRows(volume)) > 0 {
		p.Note += fmt.Sprintf(", while the running container has volume %s too", volume)
	}

	return &p
}

// PlanPortMove is a container that is replaced by one on another port, so that its own can be
// published.
type PlanPortMove struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	Port    int    `json:"port"`
	// Pause is set if requests for its service wait until the new container is healthy.
	Pause bool `json:"pause,omitempty"`
}

// planPortMoves lists the containers of other services that spec displaces. after is v with spec
// applied.
func planPortMoves(v, after *fsm.State, spec appspec.Spec) (moves []PlanPortMove) {
	if !spec.PublishesContainerPort() {
		return nil
	}

	displaced := func(c fsm.Container) bool {
		restartsOnSamePort := c.NextNode != "" && c.NextPort == 0
		needsPort := c.Desired == fsm.Running || restartsOnSamePort
		if c.Service == spec.Name || !needsPort {
			return false
		}
		return after.PortOwner(c.Port) == spec.Name && v.PortOwner(c.Port) != spec.Name
	}

	for _, c := range v.Containers {
		if !displaced(c) {
			continue
		}

		sv, _ := v.Service(c.Service)
		if sv.Spec.RunOnce { // it keeps its port until it has finished
			continue
		}

		rows := v.Rows(c.Service)
		staying := slices.DeleteFunc(slices.Clone(rows), displaced)
		pause := v.StopsFirst(sv.Spec) && pauses(sv.Spec, len(rows)-len(staying), len(rows))
		moves = append(moves, PlanPortMove{c.Service, c.Number, c.Port, pause})
	}

	return moves
}

// nextPorts predicts the ports of the next n containers. Past the end of the range it gives 0,
// which leaves the port open.
func nextPorts(v *fsm.State, base, n int) []int {
	ports, unavailable := make([]int, n), v.UnavailablePorts()
	port := base
	for _, c := range v.Containers {
		port = max(port, c.Port, c.NextPort)
	}
	for i := 0; i < n && port <= appspec.MaxPort; port++ {
		if !unavailable[port] {
			ports[i] = port
			i++
		}
	}
	return ports
}

// PlanStaleAlias is a name that containers may have in /etc/hosts for another service. That file is
// written when a container is created, and takes precedence over DNS.
type PlanStaleAlias struct {
	Alias string `json:"alias"`
	// Previous is the service that the name has meant so far.
	Previous string `json:"previous"`
	// Services must be restarted to resolve the alias.
	Services []string `json:"services"`
}

// planStaleAliases lists the aliases that spec adds and that running containers of its project know
// as a name of another service.
func planStaleAliases(v *fsm.State, spec appspec.Spec) (out []PlanStaleAlias) {
	old, _ := v.Service(spec.Name)
	for _, alias := range spec.Aliases {
		if slices.Contains(old.Spec.Aliases, alias) {
			continue
		}

		stale := PlanStaleAlias{Alias: alias, Previous: previousAliasOwner(v, spec, alias)}
		moved := stale.Previous != ""
		if _, isService := v.Service(alias); !moved && isService && alias != spec.Name {
			stale.Previous = alias
		}

		for _, sv := range v.Services {
			knowsName := moved || (stale.Previous != "" && !sv.Spec.ResolvesOtherProjectsByDNS())
			if knowsName && sv.Spec.Project == spec.Project && !sv.Removing && len(v.Rows(sv.Name)) > 0 {
				stale.Services = append(stale.Services, sv.Name)
			}
		}
		if len(stale.Services) > 0 {
			out = append(out, stale)
		}
	}

	return out
}

// previousAliasOwner returns another service of the project that had an alias in an earlier
// revision, or "".
func previousAliasOwner(v *fsm.State, spec appspec.Spec, alias string) string {
	for _, sv := range v.Services {
		hadAlias := func(r fsm.Revision) bool {
			return r.Spec.Project == spec.Project && slices.Contains(r.Spec.Aliases, alias)
		}
		if sv.Name != spec.Name && slices.ContainsFunc(sv.Revisions, hadAlias) {
			return sv.Name
		}
	}
	return ""
}
