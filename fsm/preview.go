package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// The defaults and limits of previews.
const (
	DefaultPreviewTTL  = 7 * 24 * time.Hour
	DefaultMaxPreviews = 10
	DefaultSleepAfter  = 15 * time.Minute
	// MaxPreviewMemoryMiB limits each container of a preview. Its node sets it if the spec has no limit.
	MaxPreviewMemoryMiB = 1024
)

// PreviewSettings are what an admin sets for the previews of a project.
type PreviewSettings struct {
	// Domain has the hosts of the previews. If it is empty, the project may have none.
	Domain string `json:"domain,omitempty"`
	// Data allows previews to start on a copy of the project's volumes.
	Data bool `json:"data,omitempty"`
	// SharedDatabase allows a preview to have the project's URL of a database outside the preview.
	SharedDatabase bool `json:"shared_database,omitempty"`
	// Allow and BasicAuth restrict the clients of every preview, like the keys of a spec.
	Allow     []string          `json:"allow,omitempty"`
	BasicAuth map[string]string `json:"basic_auth,omitempty"`
	// Max and SleepAfter are 0 for their defaults.
	Max        int              `json:"max,omitempty"`
	SleepAfter appspec.Duration `json:"sleep_after,omitzero"`
}

// IsZero reports whether nothing is set. It makes empty lists encode like absent ones.
func (s PreviewSettings) IsZero() bool { return s.Equal(PreviewSettings{}) }

// Equal reports whether both have the same settings.
func (s PreviewSettings) Equal(o PreviewSettings) bool {
	sameData := s.Data == o.Data && s.SharedDatabase == o.SharedDatabase
	sameLimits := s.Max == o.Max && s.SleepAfter == o.SleepAfter
	sameAccess := slices.Equal(s.Allow, o.Allow) && maps.Equal(s.BasicAuth, o.BasicAuth)
	return s.Domain == o.Domain && sameData && sameLimits && sameAccess
}

// IdleLimit returns how long a preview stays awake without being used.
func (s PreviewSettings) IdleLimit() time.Duration {
	return cmp.Or(time.Duration(s.SleepAfter), DefaultSleepAfter)
}

// Preview is the part of a project's record that makes it a preview of another project.
type Preview struct {
	Parent string `json:"parent"`
	Name   string `json:"name"`
	// Expires is the time (ms) at which the leader removes it.
	Expires int64 `json:"expires"`
	// Removing is set while its services and volumes are removed. The record goes last.
	Removing bool `json:"removing,omitempty"`
	// NameWasListed is set if a shared_with listed its project before it existed. That entry is meant for
	// another project, so it gives the preview no access, and outlives it.
	NameWasListed bool `json:"name_was_listed,omitempty" level:"19"`
	// Rehearsal is set if it is one; see rehearsal.go.
	Rehearsal bool `json:"rehearsal,omitempty" level:"19"`
	// OpenedBackup is set if that rehearsal is one.
	OpenedBackup bool `json:"opened_backup,omitempty" level:"20"`

	Sleep PreviewSleep `json:"sleep,omitzero"`
	Data  PreviewData  `json:"data,omitzero"`
}

// Describe names a preview in an error about something that it has taken.
func (p Preview) Describe() string {
	return fmt.Sprintf("project %s (preview %s: remove it with 'orchctl preview rm %[2]s -p %s')",
		PreviewProject(p.Parent, p.Name), p.Name, p.Parent)
}

// IsPreview reports whether the project is a preview.
func (p Project) IsPreview() bool { return p.Preview.Parent != "" }

// IsPreview reports whether a project exists and is a preview.
func (s *State) IsPreview(project string) bool {
	i, ok := findProject(s.Projects, project)
	return ok && s.Projects[i].Preview.Parent != ""
}

// Previews returns the previews of a project, without its rehearsals.
func (s *State) Previews(parent string) []Project {
	return filter(s.Projects, func(p Project) bool {
		return p.IsPreview() && p.Preview.Parent == parent && !p.Preview.Rehearsal
	})
}

// PreviewSettingsOf returns the settings that apply to a preview, which are its parent's.
func (s *State) PreviewSettingsOf(preview Project) PreviewSettings {
	if preview.Preview.Rehearsal {
		return rehearsalSettings
	}
	parent, _ := s.Project(preview.Preview.Parent)
	return parent.Settings.Previews
}

// WithoutPreviews returns the state without the services, containers, volumes and image names of
// previews. It is for finding the cluster's problems, which theirs are not.
func (s *State) WithoutPreviews() *State {
	if !slices.ContainsFunc(s.Projects, Project.IsPreview) {
		return s
	}

	v, volumes := *s, map[string]bool{}
	for _, p := range filter(s.Separated, func(p SeparatedProject) bool { return s.IsPreview(p.Project) }) {
		for _, name := range p.Names.Volumes {
			volumes[name] = true
		}
	}

	v.Services = filter(s.Services, func(sv Service) bool { return !s.IsPreview(sv.Spec.Project) })
	v.KeptEnv = filter(s.KeptEnv, func(k KeptEnv) bool { return !s.IsPreview(k.Project) })
	v.Containers = filter(s.Containers, func(c Container) bool { _, kept := findService(v.Services, c.Service); return kept })
	v.Volumes = filter(s.Volumes, func(r VolumeRecord) bool { return !volumes[r.Name()] })
	v.Directories = filter(s.Directories, func(dir VolumeDirectory) bool { name, _, _ := strings.Cut(dir.Key, "."); return !volumes[name] })

	v.Images = slices.Clone(s.Images)
	for i := range v.Images {
		v.Images[i].ProjectNames = filter(v.Images[i].ProjectNames, func(n ProjectImageName) bool { return !s.IsPreview(n.Project) })
	}

	return &v
}

// PreviewOnlyHosts returns the normalized hosts that previews have, and no other service.
func (s *State) PreviewOnlyHosts() map[string]bool {
	hosts := map[string]bool{}
	for i := range s.Services {
		for _, host := range s.Services[i].Spec.Hosts {
			only, seen := hosts[appspec.NormalHost(host)]
			hosts[appspec.NormalHost(host)] = (only || !seen) && s.IsPreview(s.Services[i].Spec.Project)
		}
	}
	maps.DeleteFunc(hosts, func(_ string, only bool) bool { return !only })
	return hosts
}

// PreviewProject returns the name of a preview's project. The name proves nothing: only the record
// makes a project a preview.
func PreviewProject(parent, name string) string { return parent + "-" + name }

// maxLabelLength is the maximum length of a DNS label.
const maxLabelLength = 63

// Host returns the host of a preview's service, given by its name in the file. The main web service
// is "". The host is directly below the domain, so that one wildcard covers all.
func (p Preview) Host(service, domain string) string {
	label := []byte(p.Name + "-" + p.Parent)
	if service != "" {
		label = append([]byte(service+"-"), label...)
	}
	hash := sha256.Sum256(label)
	for i, c := range label {
		if c == '_' || c == '.' {
			label[i] = '-'
		}
	}
	if len(label) > maxLabelLength || label[len(label)-1] == '-' {
		return fmt.Sprintf("%.*s-%.3x.%s", maxLabelLength-len("-123456"), label, hash, domain)
	}
	return string(label) + "." + domain
}

// previewVolumes returns the names that a preview has reserved. Nothing else is ever deleted with it.
func (s *State) previewVolumes(project string) []string {
	return slices.Sorted(maps.Values(s.SeparatedNames(project).Volumes))
}

// PreviewRemovalWait says what PurgePreview has to wait for, or returns "". It does not wait for the
// directories of a dead node, which deletes them when it returns.
func (s *State) PreviewRemovalWait(project string) string {
	for i := range s.Services {
		if sv := &s.Services[i]; sv.Spec.Project == project {
			return "service " + sv.Name + " is stopping"
		}
	}

	volumes := s.previewVolumes(project)
	for _, name := range filter(volumes, s.hasVolumeData) {
		if err := s.VolumeRemovable(name, ""); err != nil {
			return strings.TrimPrefix(err.Error(), ErrVolumeConflict.Error()+": ")
		}
	}

	for _, dir := range s.Directories {
		name, _, _ := strings.Cut(dir.Key, ".")
		if n, _ := s.Node(dir.Node); dir.Remove != 0 && !n.Status.gone() && slices.Contains(volumes, name) {
			return fmt.Sprintf("%s is deleting volume %s", dir.Node, dir.Key)
		}
	}

	return ""
}

const (
	// maxPreviews leaves half of the records to other projects.
	maxPreviews = MaxProjects / 2
	// maxPreviewDomain leaves room for one more label in a host name.
	maxPreviewDomain = 253 - maxLabelLength - 1
)

var previewNameRE = lazyregexp.New(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

// IsProtected reports whether only some clients may reach the previews.
func (s PreviewSettings) IsProtected() bool { return len(s.Allow)+len(s.BasicAuth) > 0 }

// check leaves Allow and BasicAuth to the API, which validates them like the keys of a spec.
func (s PreviewSettings) check(check func(ok bool, key string, value any, want string)) {
	isDomain := appspec.ValidHost(s.Domain) && s.Domain == appspec.NormalHost(s.Domain) && !strings.HasPrefix(s.Domain, "*") && !appspec.EndsInNumber(s.Domain)
	isUsableDomain := isDomain && len(s.Domain) <= maxPreviewDomain
	check(s.Domain == "" || isUsableDomain, "--preview-domain", fmt.Sprintf("%.80q", s.Domain),
		"a domain in lower case and without *, such as preview.example.com")
	check(s.Max >= 0 && s.Max <= maxPreviews, "--max-previews", s.Max, fmt.Sprintf("1 to %d, or 0 for the default", maxPreviews))
	check(s.SleepAfter == 0 || s.IdleLimit() >= time.Second, "--sleep-after", appspec.FormatDuration(s.IdleLimit()), "at least 1s, or 0 for the default")
	check(!s.Data || s.IsProtected(), "--preview-data", "", "previews with data must not be public: they need a password or addresses in --preview-auth")
}

// checkPreviewSettings refuses a change of a project that its previews could not follow.
func (s *State) checkPreviewSettings(old Project, next PreviewSettings) error {
	if old.IsPreview() {
		return fmt.Errorf("%w: %s is a preview, and has no settings of its own: change those of project %s", ErrProjectConflict, old.Name, old.Preview.Parent)
	}
	for _, p := range s.Previews(old.Name) {
		switch {
		case next.Domain != old.Settings.Previews.Domain:
			return fmt.Errorf("%w: preview %s has its hosts in %s: before you change the domain, remove it with 'orchctl preview rm %[2]s -p %[4]s'",
				ErrProjectConflict, p.Preview.Name, old.Settings.Previews.Domain, old.Name)
		case p.Preview.Data.Requested && !next.IsProtected():
			return fmt.Errorf("%w: preview %s has a copy of the data, which would become public: keep --preview-auth, or run 'orchctl preview rm %[2]s -p %s' first",
				ErrProjectConflict, p.Preview.Name, old.Name)
		}
	}
	return nil
}

// checkRemovableProject refuses what only the removal of a preview may do.
func (s *State) checkRemovableProject(p Project) error {
	previews := filter(s.Projects, func(o Project) bool { return o.IsPreview() && o.Preview.Parent == p.Name })
	if len(previews) > 0 {
		return fmt.Errorf("%w: project %s still has previews: remove each, as with 'orchctl preview rm %s -p %[2]s'", ErrProjectConflict, p.Name, previews[0].Preview.Name)
	}
	if p.IsPreview() {
		return fmt.Errorf("%w: %s is a preview: remove it with 'orchctl preview rm %s -p %s'", ErrProjectConflict, p.Name, p.Preview.Name, p.Preview.Parent)
	}
	return nil
}

// previewHosts returns the hosts that a preview may use for the names that it has, and for more.
func (s *State) previewHosts(p Project, more ...string) (hosts []string) {
	domain := s.PreviewSettingsOf(p).Domain
	for _, name := range slices.Concat([]string{""}, p.Names, sortedKeys(s.SeparatedNames(p.Name).Services),
		more) {
		hosts = append(hosts, p.Preview.Host(name, domain))
	}
	return hosts
}

// checkPreviewRules keeps a preview's spec within its limits, and other specs away from previews.
// Rollbacks and scaling need no check, because they stay within the specs that have passed this one.
func (s *State) checkPreviewRules(spec appspec.Spec) error {
	p, _ := s.Project(spec.Project)
	if p.IsPreview() {
		if p.Preview.Removing {
			return errPreviewRemoving(p.Preview)
		}
		if problem := s.previewSpecProblem(p, spec); problem != "" {
			return fmt.Errorf("%w: service %s %s; 'orchctl preview up %s -p %s' adapts a file to a preview", ErrProjectConflict, spec.NameInFile(), problem, p.Preview.Name, p.Preview.Parent)
		}
	}

	for _, v := range spec.Volumes {
		if owner, _ := s.VolumeOwner(v.Name); owner != spec.Project && s.IsPreview(owner) {
			return fmt.Errorf("%w: volume %s belongs to %s, and will be deleted with it: use another",
				ErrProjectConflict, v.Name, s.describeOwner(owner))
		}
	}

	for _, name := range sortedKeys(spec.DependsOn) {
		if sv, _ := s.Service(name); sv.Spec.Project != spec.Project && s.IsPreview(sv.Spec.Project) {
			return fmt.Errorf("%w: depends_on: service %s belongs to the preview %s, which sleeps and expires: remove the dependency", ErrProjectConflict, name, sv.Spec.Project)
		}
	}

	old, _ := s.Service(spec.Name)
	if former, _ := s.Project(old.Spec.Project); former.Name != spec.Project && !former.Settings.Previews.IsZero() {
		return fmt.Errorf("%w: service %s belongs to project %s, which allows previews and so cannot be adopted: rename the service, or apply the file with -p %[3]s",
			ErrProjectConflict, spec.Name, former.Name)
	}

	return nil
}

// previewSpecProblem says what a spec has that a preview may not, or returns "".
func (s *State) previewSpecProblem(p Project, spec appspec.Spec) string {
	hosts := s.previewHosts(p, append(sortedKeys(spec.Separated.Services), spec.Aliases...)...)
	redirected := filter(sortedKeys(spec.Redirect), func(from string) bool {
		return !strings.HasPrefix(from, "/")
	})
	for _, host := range slices.Concat(spec.Hosts, redirected) {
		if !slices.Contains(hosts, appspec.NormalHost(host)) || p.Preview.Rehearsal {
			return fmt.Sprintf("has the host %s: expected %s or %s", host, hosts[0], p.Preview.Host(spec.NameInFile(), s.PreviewSettingsOf(p).Domain))
		}
	}

	for _, v := range spec.Volumes {
		switch {
		case v.Backup != nil || v.IfLost == appspec.IfLostRestore:
			return fmt.Sprintf("has backup or 'if_lost: restore' for volume %s, but a preview has no backups", v.Name)
		case !hasValue(spec.Separated.Volumes, v.Name):
			return fmt.Sprintf("mounts the volume %s, which is not the preview's own", v.Name)
		}
	}

	switch memory := spec.Resources.MemoryMiB; {
	case spec.Public() && len(spec.Hosts) == 0:
		return "would serve every host: expected the host " + hosts[0]
	case spec.PublicPort != 0 || len(spec.Ports) > 0:
		return "publishes a port, which a preview cannot"
	case len(spec.Jobs) > 0:
		return fmt.Sprintf("has the job %s, but a preview runs no jobs", slices.Sorted(maps.Keys(spec.Jobs))[0])
	case len(spec.SharedWith) > 0:
		return "has shared_with, but a preview shares nothing"
	case len(spec.Certificates) > 0:
		return "has certificates, but a preview gets no private key"
	case len(spec.Mounts) > 0:
		return fmt.Sprintf("mounts the host path %s: expected a volume", spec.Mounts[0].Source)
	case spec.Scale.Max > 1:
		return fmt.Sprintf("has scale.max %d: expected 1", spec.Scale.Max)
	case memory > MaxPreviewMemoryMiB && !p.Preview.Rehearsal:
		return fmt.Sprintf("has resources.memory_mib %d: expected a limit of at most %d", memory, MaxPreviewMemoryMiB)
	}

	return ""
}

// hasVolumeData reports whether the state knows of a volume that RemoveVolume would delete.
func (s *State) hasVolumeData(name string) bool {
	return slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Name() == name }) ||
		slices.ContainsFunc(s.Directories, func(dir VolumeDirectory) bool { return dir.Remove == 0 && keyCovers(name, dir.Key) })
}

// checkPreviews checks that each preview is isolated, has a parent, and shares no volume.
func checkPreviews(s *State) error {
	for _, p := range filter(s.Projects, Project.IsPreview) {
		parent, ok := s.Project(p.Preview.Parent)
		if !ok || !p.isValidPreviewOf(parent) {
			return fmt.Errorf("project %q is not a valid preview of %q", p.Name, p.Preview.Parent)
		}
		for _, name := range s.SeparatedNames(p.Name).Volumes {
			if projects := s.VolumeProjects(name); len(projects) > 1 {
				return fmt.Errorf("volume %q of preview %q is used by %q", name, p.Name, projects)
			}
		}
	}
	return nil
}

func (p Project) isValidPreviewOf(parent Project) bool {
	if parent.IsPreview() {
		return false // a preview has no previews
	}
	return p.Isolated && p.Settings.IsZero() && p.Name == PreviewProject(parent.Name, p.Preview.Name)
}

// PreviewSleep records whether a preview sleeps, and when it was last used.
type PreviewSleep struct {
	// LastUsed is the time (ms) of the latest reported use.
	LastUsed int64 `json:"last_used,omitempty"`
	// Asleep is set from when its services are stopped until they are started again.
	Asleep bool `json:"asleep,omitempty"`
	// Woke is the time (ms) at which it last woke up.
	Woke int64 `json:"woke,omitempty"`
	// NoRoom says why its missing containers cannot start, while there is not enough memory for them.
	NoRoom string `json:"no_room,omitempty"`
}

// UseInterval returns how often a node reports a preview that it keeps using.
func (s PreviewSettings) UseInterval() time.Duration { return min(s.IdleLimit()/4, 20*time.Second) }

// stopInPreview does the part of a StopService that concerns sleep. A stop outlasts the sleep, and a
// start wakes the whole preview. It reports whether nothing is left to do.
func (d *draft) stopInPreview(c StopService) (done bool) {
	sv, _ := d.Service(c.Service)
	if !sv.Stopped || sv.Removing {
		return false
	}
	if !c.Stopped {
		d.usePreview(sv.Spec.Project)
	} else if sv.Asleep {
		s, _ := d.editService(sv.Name)
		s.Asleep, s.Index = false, d.index
		d.addEvent("service-stopped", sv.Name, 0, "", "")
	}
	return sv.Asleep
}

// AwakeServices yields the services that are not Asleep, without copying the others.
func (s *State) AwakeServices(yield func(Service) bool) {
	for i := range s.Services {
		if !s.Services[i].Asleep && !yield(s.Services[i]) {
			return
		}
	}
}

// VolumeSleeps reports whether a volume belongs to a sleeping preview, and nothing is happening to it.
func (s *State) VolumeSleeps(r VolumeRecord) bool {
	p, _ := s.Project(r.Project)
	intact := r.State == VolumeReady && !r.Missing
	busy := r.Moving() || r.Frozen() || r.Failure.Count != 0
	return p.Preview.Sleep.Asleep && intact && !busy
}

// keepsRow reports whether a service has a row that is not on its way out.
func (s *State) keepsRow(service string) bool {
	return slices.ContainsFunc(s.rows(service), func(row Container) bool { return row.Desired == Running || row.NextNode != "" })
}

// wakeDependencies returns what a build that has run before waits for. That is nothing, unless its
// preview starts again as a whole. Even then it does not wait for a service that will not come up.
func (s *State) wakeDependencies(sv Service) []string {
	if len(sv.LastNodes) == 0 || !s.IsPreview(sv.Spec.Project) || s.keepsRow(sv.Name) {
		return nil
	}
	return filter(sortedKeys(sv.Spec.DependsOn), func(name string) bool {
		condition, _ := sv.Spec.DependencyOn(name)
		other, exists := s.Service(name)
		meantToRun := exists && !other.Stopped && !other.Removing
		willComeUp := meantToRun && other.Newest().Outcome == Good && !other.Completed() && !other.HasDownContainer()
		if !willComeUp || condition == appspec.ConditionCompleted {
			return false
		}
		if s.dependencyPath(name, sv.Name, map[string]bool{}) != nil { // they would wait for each other
			return false
		}
		crashes := slices.ContainsFunc(s.rows(name), func(row Container) bool { return row.Failures >= dependencyFailures })
		return !crashes && !(s.keepsRow(name) && s.meetsCondition(name, condition))
	})
}

// wakeWindow (ms) is how long after a wake-up the start of a container counts as part of it.
const wakeWindow = 2 * 60_000

// isWaking reports whether a service's first container after a sleep can still be expected. That holds
// even if its last node has died, or the one that it was just placed on, unless its volumes are there.
func (s *State) isWaking(sv Service) bool {
	p, _ := s.Project(sv.Spec.Project)
	if woke := p.Preview.Sleep.Woke; woke == 0 || s.Stamp-woke >= wakeWindow || sv.Completed() || sv.Newest().Outcome != Good {
		return false
	}
	return !slices.ContainsFunc(s.VolumesOf(sv.Spec, 1), func(r VolumeRecord) bool { return !s.nodeUp(r.Node) }) &&
		!slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool {
			return row.Desired == Running && (row.Proven || row.Failures > maxExpectedFailures)
		})
}

// repeatsSleepEvent reports whether an event of a service says only that its preview sleeps or wakes.
func (s *State) repeatsSleepEvent(sv Service, e Event) bool {
	switch e.Kind {
	case "draining", "stopping", "stopped":
		return sv.Asleep
	case "placed", "healthy", eventServing, "ready":
		p, _ := s.Project(sv.Spec.Project)
		row, _ := s.Container(sv.Name, e.Number)
		woke := p.Preview.Sleep.Woke
		return woke != 0 && s.Stamp-woke < wakeWindow && row.Generation == 1 && sv.Newest().Outcome == Good
	}
	return false
}

// checkSleep checks that a preview sleeps as a whole, and that nothing else sleeps.
func checkSleep(s *State) error {
	for _, sv := range s.Services {
		p, _ := s.Project(sv.Spec.Project)
		asleep := p.Preview.Sleep.Asleep
		maySleep := asleep && sv.Stopped
		wronglyAsleep := sv.Asleep && !maySleep
		wronglyAwake := asleep && !sv.Stopped && !sv.Removing
		if wronglyAsleep || wronglyAwake {
			return fmt.Errorf("service %s has stopped=%t and asleep=%t, and its project asleep=%t", sv.Name, sv.Stopped, sv.Asleep, asleep)
		}
	}
	return nil
}
