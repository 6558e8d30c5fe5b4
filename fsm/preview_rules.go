package fsm

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

const (
	// maxPreviews leaves half of the records to other projects.
	maxPreviews = MaxProjects / 2
	// maxPreviewDomain leaves room for one more label in a host name.
	maxPreviewDomain = 253 - maxLabelLength - 1
)

var previewNameRE = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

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
