package export

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// restorePlan is what a cluster lacks of a source. Making it changes nothing: each command is tried on a
// copy of the state.
type restorePlan struct {
	source
	request api.ClusterRestoreRequest
	by      string
	// platform is that of this node's engine, if it is known.
	platform string
	// before is the cluster's state, and after what the commands so far make of it.
	before, after *fsm.State

	// allServices are those of the source, before any project is dropped.
	allServices []exportedService
	// stale is true if the old cluster had stopped storing exports, and exports if this one begins to.
	stale, exports bool

	// The steps, in order.
	prepare  []fsm.Command // registry logins, projects, and the volumes that must not start empty
	services []exportedService
	restores []fsm.BeginRestore
	settings []fsm.Command
	verify   []fsm.RestoreSource
	start    []string
	names    []fsm.KeepImage
	targets  []fsm.Command

	// holds has the services that stay stopped.
	holds map[string]*hold
	// returning has the backup that each volume's data are from, and mismatches the projects that stay stopped.
	returning  map[string]restic.Snapshot
	mismatches map[string]mismatch
	// omitted are the projects that were not asked for.
	omitted   []string
	reminders []api.NextStep
	projects  map[string]*api.RestoredProject
	report    api.ClusterRestoreReport
}

// hold is why a service stays stopped, and how it continues.
type hold struct {
	reasons []string
	// pending lets a repeated restore or an apply start it.
	pending bool
	// The commands before and after `orchctl start`. A hint's command replaces that, and those after it.
	first, then []string
	hint        dumpHint
}

func (p *restorePlan) make() error {
	p.after = p.before
	p.holds = map[string]*hold{}
	p.returning = map[string]restic.Snapshot{}
	p.mismatches = map[string]mismatch{}
	p.projects = map[string]*api.RestoredProject{}
	p.report = api.ClusterRestoreReport{Cluster: p.Cluster, Exported: p.exported, At: p.exported, Settings: []string{}, Warnings: []string{}}
	p.allServices = p.Services
	p.addNewerVolumes()

	if err := p.selectProject(); err != nil {
		return err
	}

	p.planProjects()
	p.planKeptEnv()

	volumes := p.expectVolumes()
	p.planServices()
	p.planVolumes(volumes)
	p.holdMismatchedProjects()
	p.planStarts()
	p.planImageNames()
	p.planSettings()

	for _, project := range p.projects {
		p.report.Projects = append(p.report.Projects, *project)
	}
	slices.SortFunc(p.report.Projects, func(a, b api.RestoredProject) int { return cmp.Compare(a.Name, b.Name) })

	if p.damage != nil {
		p.warn("a newer backup or export may be missing: %v", p.damage)
	}
	if p.exported.IsZero() && !p.request.Rehearse {
		p.warn("without an export, nothing shows whether the old cluster still runs: make sure that it does not")
	}

	steps := len(p.prepare) + len(p.services) + len(p.restores) + len(p.settings) + len(p.verify) + len(p.start) + len(p.names) + len(p.targets)
	p.report.Unchanged = steps == 0 && p.before.BackupRepository != nil && p.before.RepositoryReadOnly() == p.request.Rehearse
	return nil
}

// try applies a command to the copy of the state.
func (p *restorePlan) try(c fsm.Command) error {
	next, err := plan.Try(p.after, c)
	if err == nil {
		p.after = next
	}
	return err
}

func (p *restorePlan) project(name string) *api.RestoredProject {
	if p.projects[name] == nil {
		p.projects[name] = &api.RestoredProject{Name: name}
	}
	return p.projects[name]
}

func (p *restorePlan) problem(project, format string, args ...any) {
	if text, r := fmt.Sprintf(format, args...), p.project(project); !slices.Contains(r.Problems, text) {
		r.Problems = append(r.Problems, text)
	}
}

func (p *restorePlan) warn(format string, args ...any) {
	p.report.Warnings = append(p.report.Warnings, fmt.Sprintf(format, args...))
}

// lose reports something that does not return, in the plan and again at the end.
func (p *restorePlan) lose(project, what string, reason any) {
	p.problem(project, "%s cannot return: %v", what, reason)
	p.report.Lost = append(p.report.Lost, what)
}

// holdPending keeps a service stopped until a repeated restore or an apply starts it, unless it is also
// held for the user.
func (p *restorePlan) holdPending(service, format string, args ...any) *hold {
	isFirstHold := p.holds[service] == nil
	h := p.addHold(service, fmt.Sprintf(format, args...))
	if isFirstHold {
		h.pending = true
	}
	return h
}

// holdForUser keeps a service stopped until the user starts it.
func (p *restorePlan) holdForUser(service, format string, args ...any) *hold {
	h := p.addHold(service, fmt.Sprintf(format, args...))
	h.pending = false
	return h
}

// addHold adds a reason to the hold of a service, which it creates if needed.
func (p *restorePlan) addHold(service, reason string) *hold {
	h := cmp.Or(p.holds[service], &hold{})
	if !slices.Contains(h.reasons, reason) {
		h.reasons = append(h.reasons, reason)
	}
	p.holds[service] = h
	return h
}

// selectProject drops the other projects, except for the volumes that the chosen one mounts.
func (p *restorePlan) selectProject() error {
	chosen := p.request.Project
	if chosen == "" {
		return nil
	}

	var known []string
	for _, project := range p.Projects {
		known = append(known, project.Name)
	}

	for _, v := range p.Volumes {
		known = append(known, v.Project)
	}

	known = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(known))), func(name string) bool { return name == "" })
	if !slices.Contains(known, chosen) {
		return fmt.Errorf("-p %.80q: the backups of cluster %s name no such project; they name: %s", chosen, p.Cluster, cmp.Or(strings.Join(known, ", "), "none"))
	}

	p.omitted = slices.DeleteFunc(known, func(name string) bool { _, exists := p.before.Project(name); return exists || name == chosen })
	p.keepProjects(func(name string) bool { return name == chosen })
	return nil
}

func (p *restorePlan) keepProjects(keep func(name string) bool) {
	p.Projects = slices.DeleteFunc(slices.Clone(p.Projects), func(project exportedProject) bool { return !keep(project.Name) })
	p.Services = slices.DeleteFunc(slices.Clone(p.Services), func(s exportedService) bool { return !keep(s.Spec.Project) })
	p.Volumes = slices.DeleteFunc(slices.Clone(p.Volumes), func(v exportedVolume) bool { return !keep(v.Project) && len(p.usersOf(v.name())) == 0 })
}

func (p *restorePlan) planProjects() {
	refused := map[string]bool{}
	for _, project := range p.Projects {
		p.project(project.Name)
		c := fsm.RestoreProject{Project: project.Project, Separated: project.Separated, By: p.by}
		if current, exists := p.before.Project(project.Name); exists {
			losesIsolation := project.Isolated && !current.Isolated
			refused[project.Name] = losesIsolation || current.IsPreview()
			if refused[project.Name] {
				p.lose(project.Name, "project "+project.Name, "this cluster has an open project or a preview of that name")
			} else if !slices.Equal(current.Settings.Hosts, project.Settings.Hosts) || current.Settings.IsZero() != project.Settings.IsZero() {
				p.project(project.Name).Kept = []string{"the project's settings"}
			}
		} else if err := p.try(c); err != nil {
			refused[project.Name] = true
			p.lose(project.Name, "project "+project.Name, err)
		} else {
			p.prepare = append(p.prepare, c)
		}
	}

	p.keepProjects(func(name string) bool { return !refused[name] })
}

// planServices keeps in p.Services only those that the cluster has or gets.
func (p *restorePlan) planServices() {
	p.Services = slices.DeleteFunc(slices.Clone(p.Services), func(s exportedService) bool {
		name, project := s.Spec.Name, p.project(s.Spec.Project)
		current, exists := p.before.Service(name)

		var err error
		switch {
		case !exists && s.Spec.Project != "" && slices.ContainsFunc(p.before.ProjectServices(s.Spec.Project), func(sv fsm.Service) bool { return sv.Spec.NameInFile() == s.Spec.NameInFile() }):
			err = errors.New("its project has it under another name")
		case exists && (current.Spec.Project != s.Spec.Project || current.Removing):
			err = errors.New("this cluster has another service of that name")
		case exists && !current.StartPending:
			project.Kept = append(project.Kept, "service "+name)
		default:
			if err = p.checkVolumeOwners(s.Spec); err == nil {
				err = p.try(p.putService(s))
			}
			if err == nil {
				project.Services = append(project.Services, name)
			}
			if err == nil && s.Spec.RunOnce && !s.Stopped && !p.request.Rehearse {
				p.problem(project.Name, "service %s runs once more, even if it had completed", name)
			}
		}
		if err != nil {
			p.lose(project.Name, "service "+name, err)
			return true
		}

		needsStoredImage := exists && current.Newest().ImageKey() == s.storedImage() && p.lacksImage(s.storedImage())
		if !exists || needsStoredImage {
			p.services = append(p.services, s)
		}

		isAsRestored := exists && current.Stopped && current.Newest().Number == 1 // a later revision is the user's
		if !exists || isAsRestored {
			p.checkContent(s)
			p.checkUpdate(s)
		}

		return false
	})
}

// putService creates a service stopped, so that it cannot start before its data are there.
func (p *restorePlan) putService(s exportedService) fsm.PutService {
	h := p.holds[s.Spec.Name]
	c := fsm.PutService{Spec: s.Spec, Fingerprint: s.Fingerprint, Digest: s.Digest, Shadowed: true, IfAbsent: true,
		Manual: s.Manual, By: p.by,
		Stopped: true, StartPending: !s.Stopped && !p.request.Rehearse && (h == nil || h.pending),
		Why: "restored from cluster " + p.Cluster, RolledBackImages: s.RolledBackImages, Marks: s.Marks}
	if p.before.AtLevel() >= fsm.DeploymentLevel { // one for each project, also if the restore is repeated
		c.Deployment = &fsm.DeploymentRequest{ID: "restore-" + p.Cluster, Command: fsm.CommandApply}
	}
	return c
}

// lacksImage reports whether the source has an image that no live node has.
func (p *restorePlan) lacksImage(key string) bool {
	_, stored := p.Attachments[key]
	return stored && !hasImage(p.before, key)
}

func hasImage(v *fsm.State, key string) bool {
	image, _ := v.Image(key)
	return slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return n.Status != fsm.NodeDead && image.On(n.ID).Has })
}

// checkContent holds a service that lacks something other than the data of a volume with a record.
func (p *restorePlan) checkContent(s exportedService) {
	name := s.Spec.Name
	if key := s.storedImage(); key != "" && !hasImage(p.before, key) {
		if image, stored := p.Attachments[key]; !stored {
			p.holdPending(name, "image %s is not in the repository: apply the service's file again", s.Spec.Image)
		} else if !p.runsHere(image) {
			p.holdPending(name, "image %s is built for %s: apply the service's file again",
				s.Spec.Image, image.Platform)
		}
	}

	for _, b := range s.Spec.Bundles {
		if _, stored := p.Attachments[b.Digest]; !stored {
			p.holdPending(name, "%s is not in the repository: apply the service's file again", b.Target)
		}
	}

	for _, m := range s.Spec.Mounts {
		if m.Writable {
			p.holdForUser(name, "the host path %s has no backup: provide it on the nodes", m.Source)
		} else {
			p.problem(s.Spec.Project, "the host path %s has no backup: service %s needs it on the nodes", m.Source, name)
		}
	}

	for _, v := range s.Spec.Volumes {
		switch recorded := slices.ContainsFunc(p.Volumes, func(other exportedVolume) bool { return other.name() == v.Name }); {
		case recorded || v.Scope == appspec.ScopeCluster || v.Scope == appspec.ScopeReplica:
		case v.Scope == appspec.ScopeNode || v.IfLost == appspec.IfLostBegin:
			p.problem(s.Spec.Project, "volume %s has a directory on each node, and starts empty", v.Name)
		default:
			p.holdForUser(name, "volume %s had a directory on each node, and would start empty", v.Name)
		}
	}

	if !slices.ContainsFunc(p.before.Nodes, func(n fsm.Node) bool { return n.Matches(s.Spec) }) {
		var labels []string
		for key, value := range s.Spec.Nodes {
			labels = append(labels, key+"="+value)
		}
		slices.Sort(labels)
		h := p.holdPending(name, "no node has its labels")
		h.first = append(h.first, "orchctl label NODE "+strings.Join(labels, " "))
	}
}

// checkUpdate names an update that the export has left out, or may have included although it had not served.
func (p *restorePlan) checkUpdate(s exportedService) {
	awaitsRun := slices.ContainsFunc(p.allServices, func(other exportedService) bool {
		return other.Spec.RunOnce && s.Spec.DependsOn[other.Spec.Name] != ""
	})
	switch {
	case s.LeftOut.Awaits != "":
		h := p.holdPending(s.Spec.Name, "it %s", s.LeftOut)
		h.first = append(h.first, "orchctl apply -f FILE")
	case s.LeftOut.Good != 0:
		p.problem(s.Spec.Project, "service %s %s", s.Spec.Name, s.LeftOut)
	case !p.LastGood && awaitsRun:
		p.problem(s.Spec.Project, "service %s returns as it was last applied (%s), because an earlier release "+
			"stored the export: if that update had not finished, choose an export from before it with --at",
			s.Spec.Name, s.Spec.Image)
	}
}

// runsHere is false for an image that is known to be built for another architecture.
func (p *restorePlan) runsHere(image attachment) bool {
	theirs, ours := strings.Split(image.Platform, "/"), strings.Split(p.platform, "/")
	return len(theirs) < 2 || len(ours) < 2 || theirs[1] == ours[1]
}

// planStarts also holds the services that depend on one that stays stopped. They would otherwise write to
// a database between its start and the loading of its dump.
func (p *restorePlan) planStarts() {
	for name := range p.holds {
		if sv, _ := p.after.Service(name); !sv.Stopped { // the user has started it since
			delete(p.holds, name)
		}
	}

	for grown := true; grown; {
		grown = false
		for _, s := range p.Services {
			sv, _ := p.after.Service(s.Spec.Name)
			wouldStart := sv.Stopped && !s.Stopped && p.holds[sv.Name] == nil
			if wouldStart && p.holdForDependency(s.Spec) {
				grown = true
			}
		}
	}

	for _, s := range p.Services {
		sv, _ := p.after.Service(s.Spec.Name)
		if sv.IsOnlyForRun() {
			continue
		}

		if h := p.holds[sv.Name]; h != nil {
			p.reportStopped(s, sv)
			p.problem(s.Spec.Project, "service %s stays stopped: %s", sv.Name, strings.Join(h.reasons, "; "))
		} else if sv.StartPending && !p.request.Rehearse {
			p.start = append(p.start, sv.Name)
		} else if sv.Stopped && s.Stopped {
			p.problem(s.Spec.Project, "service %s was stopped, and stays so", sv.Name)
		} else if sv.Stopped && !p.request.Rehearse {
			p.reportStopped(s, sv)
			p.reminders = append(p.reminders, api.NextStep{What: "Service " + sv.Name + " is still stopped:", Commands: []string{command + " start " + sv.Name}})
		}
	}
}

// reportStopped makes the restore fail for a service that stays stopped, unless the user has stopped the service
// before the export, or after it had run in this cluster.
func (p *restorePlan) reportStopped(s exportedService, sv fsm.Service) {
	hasRunHere := slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Outcome == fsm.Good })
	if p.wasRunning(s) && !hasRunHere {
		p.report.Stopped = append(p.report.Stopped, sv.Name)
	}
}

// wasRunning reports whether a service ran in the old cluster, or was only paused for a rollback with data.
func (p *restorePlan) wasRunning(s exportedService) bool {
	return !s.Stopped || slices.ContainsFunc(p.Projects, func(project exportedProject) bool {
		return slices.Contains(project.Deployment.Running, s.Spec.Name)
	})
}

// holdForDependency holds a service if one of its dependencies stays stopped, and reports whether it did.
func (p *restorePlan) holdForDependency(spec appspec.Spec) bool {
	for _, name := range slices.Sorted(maps.Keys(spec.DependsOn)) {
		h := p.holds[name]
		if h != nil && h.pending {
			p.holdPending(spec.Name, "it depends on %s", name)
			return true
		}
		dependency, _ := p.after.Service(name)
		staysStopped := dependency.Stopped && !dependency.StartPending && !p.request.Rehearse
		if h != nil || staysStopped {
			p.holdForUser(spec.Name, "it depends on %s", name)
			return true
		}
	}
	return false
}

// planImageNames gives pushed images their names again, unless those are in use.
func (p *restorePlan) planImageNames() {
	keepName := func(key, name, project string) {
		p.names = append(p.names, fsm.KeepImage{
			Key: key, Name: name, Project: project, By: p.by, Restored: p.before.AtLevel() >= fsm.DeploymentLevel,
		})
	}

	for _, image := range p.Images {
		stored, ok := p.Attachments[image.Key]
		if !ok || !p.runsHere(stored) {
			continue
		}

		used := slices.ContainsFunc(p.Services, func(s exportedService) bool { return s.storedImage() == image.Key })
		for _, name := range image.Pushed {
			if _, taken := p.before.PushedImage(name); !taken && (used || p.request.Project == "") {
				keepName(image.Key, name, "")
			}
		}

		for _, n := range image.ProjectNames {
			restored := slices.ContainsFunc(p.Projects, func(project exportedProject) bool { return project.Name == n.Project })
			if _, taken := p.before.ProjectImage(n.Project, n.Name); restored && !taken {
				keepName(image.Key, n.Name, n.Project)
			}
		}
	}
}
