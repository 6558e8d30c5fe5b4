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
	// OpenedBackup is set if that rehearsal is one; see opened_backup.go.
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
