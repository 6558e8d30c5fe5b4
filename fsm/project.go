package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"orch/fsm/appspec"
)

// The errors of projects.
var (
	// ErrProjectConflict means that a spec would take a service, a volume or a host from another
	// project.
	ErrProjectConflict = errors.New("project conflict")
	ErrNoSuchProject   = errors.New("no such project")
)

const (
	// MaxProjects limits the records of projects. It equals the limit of services.
	MaxProjects = MaxServiceAddress
	// maxProjectEntries limits each list in the settings of a project.
	maxProjectEntries = 100
)

// Project is one copy of one application. Its record outlives its services, until it is removed.
type Project struct {
	Name string `json:"name"`
	// Isolated projects call other projects, and are called by them, only as MayCall allows.
	Isolated bool            `json:"isolated,omitempty"`
	Settings ProjectSettings `json:"settings,omitzero"`
	// Index is the last index that changed Isolated or Settings.
	Index uint64 `json:"index"`
	// Created is the index that added the record. It tells the project from an earlier one of its name.
	Created uint64 `json:"created,omitempty"`

	// Names are the service names and aliases that its file defines, oldest first. In its
	// containers they never lead to another project.
	Names []string `json:"names,omitempty"`
	// Upgraded is the time (ms) at which the cluster reached ProjectLevel, if the project is older.
	Upgraded int64 `json:"upgraded,omitempty"`
	// OutsideNames are names of its file that led to another project at that time, and still do.
	OutsideNames []string `json:"outside_names,omitempty"`
	// KeptVolumes are the volumes that it had when it was isolated, or created later without its
	// prefix. They keep their names.
	KeptVolumes []string `json:"kept_volumes,omitempty"`
	// KeptServices are the same for services. Their names are reserved until the project is removed.
	KeptServices []string `json:"kept_services,omitempty"`
	// DeletableVolumes may be deleted with the project, if it owns them: its files define them, and
	// they are neither external nor made from directories. Oldest first.
	DeletableVolumes []string `json:"deletable_volumes,omitempty"`
	// OriginalNames are what its name, and those of its services and volumes, were converted from. Oldest first.
	OriginalNames []OriginalName `json:"original_names,omitempty" level:"23"`

	Preview Preview `json:"preview,omitzero"`
}

// ProjectSettings are what users set for a project.
type ProjectSettings struct {
	// Hosts and Ports are the only ones that users who are scoped to the project may use.
	Hosts []string `json:"hosts,omitempty"`
	Ports []int    `json:"ports,omitempty"`
	// CallAll lets its containers call the services of every project.
	CallAll bool `json:"call_all,omitempty"`
	// MaxShare is the percentage of each shared resource that it gets through scoped users, or 0 for the default.
	MaxShare int `json:"max_share,omitempty" level:"19"`
	// LowPriority makes its containers yield CPU, and be killed first when memory runs out.
	LowPriority bool `json:"low_priority,omitempty" level:"19"`

	Previews PreviewSettings `json:"previews,omitzero"`
}

// IsZero reports whether nothing is set. It makes empty lists encode like absent ones.
func (s ProjectSettings) IsZero() bool { return s.Equal(ProjectSettings{}) }

// Equal reports whether both have the same settings.
func (s ProjectSettings) Equal(other ProjectSettings) bool {
	sameAccess := slices.Equal(s.Hosts, other.Hosts) && slices.Equal(s.Ports, other.Ports) && s.CallAll == other.CallAll
	sameResources := s.MaxShare == other.MaxShare && s.LowPriority == other.LowPriority
	return sameAccess && sameResources && s.Previews.Equal(other.Previews)
}

// AllowsHost reports whether a host, which may be a wildcard, is one of Hosts or below one.
func (s ProjectSettings) AllowsHost(host string) bool {
	return slices.ContainsFunc(s.Hosts, func(pattern string) bool { return hostCovers(appspec.NormalHost(pattern), appspec.NormalHost(host)) })
}

// AllowHostsCommand returns the command that adds hosts to the project's list, or "" if it allows them
// all. The command repeats the list, because it replaces it.
func (s ProjectSettings) AllowHostsCommand(project string, hosts []string) string {
	missing := slices.DeleteFunc(slices.Clone(hosts), s.AllowsHost)
	if len(missing) == 0 {
		return ""
	}
	slices.Sort(missing)
	command := "orchctl project set " + project
	for _, host := range slices.Concat(s.Hosts, slices.Compact(missing)) {
		if strings.Contains(host, "*") {
			host = `"` + host + `"`
		}
		command += " --host " + host
	}
	return command
}

// hostCovers reports whether every request for host also matches pattern. Both are normalized.
func hostCovers(pattern, host string) bool {
	suffix, wildcard := strings.CutPrefix(pattern, "*")
	return pattern == host || (wildcard && strings.HasSuffix(host, suffix))
}

// ValidateProject returns the faults of a project's name and settings, or nil.
func ValidateProject(name string, s ProjectSettings) error {
	var errs []error
	check := func(ok bool, key string, value any, want string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s", appspec.Fault{key, fmt.Sprint(value), want}))
		}
	}

	check(appspec.ValidProjectName(name), "project", fmt.Sprintf("%.80q", name), appspec.ExpectedOfProject(name))
	check(len(s.Hosts) <= maxProjectEntries, "hosts", len(s.Hosts), fmt.Sprintf("at most %d entries", maxProjectEntries))
	check(len(s.Ports) <= maxProjectEntries, "ports", len(s.Ports), fmt.Sprintf("at most %d entries", maxProjectEntries))

	for _, host := range s.Hosts[:min(len(s.Hosts), maxProjectEntries)] {
		check(appspec.ValidHost(host), "host", fmt.Sprintf("%.80q", host), "a name such as shop.example.com, or *.example.com for all its subdomains")
	}
	for _, port := range s.Ports[:min(len(s.Ports), maxProjectEntries)] {
		check(port >= 1 && port <= 65535, "port", port, "1 to 65535")
	}

	check(s.MaxShare >= 0 && s.MaxShare <= 100, "max_share", s.MaxShare, "a percentage from 1 to 100")
	s.Previews.check(check)
	return errors.Join(errs...)
}

func findProject(s []Project, name string) (int, bool) {
	return sort.Find(len(s), func(i int) int { return cmp.Compare(name, s[i].Name) })
}

// Project returns the record of a project. There are none below ProjectLevel.
func (s *State) Project(name string) (Project, bool) {
	if i, ok := findProject(s.Projects, name); ok {
		return s.Projects[i], true
	}
	return Project{}, false
}

// IsIsolated reports whether a project exists and is isolated.
func (s *State) IsIsolated(project string) bool {
	i, ok := findProject(s.Projects, project)
	return ok && s.Projects[i].Isolated
}

// HasIsolatedProject reports whether any project is isolated.
func (s *State) HasIsolatedProject() bool {
	return slices.ContainsFunc(s.Projects, func(p Project) bool { return p.Isolated })
}

// MayCall reports whether a container of the project caller may call a service. The empty project
// stands for containers that have none.
func (s *State) MayCall(caller string, callee *appspec.Spec) bool {
	if caller == callee.Project {
		return true
	}
	from, _ := s.Project(caller)
	if from.Preview.Rehearsal || s.IsRehearsal(callee.Project) {
		return false
	}
	if caller == "" || from.Settings.CallAll {
		return true
	}
	if !from.Isolated && !s.IsIsolated(callee.Project) {
		return true
	}
	if !from.Preview.NameWasListed && slices.Contains(callee.SharedWith, caller) {
		return true
	}
	return from.IsPreview() && slices.Contains(callee.SharedWith, appspec.PreviewsPrefix+from.Preview.Parent)
}

// ProjectServices returns the services of a project, including those that are being deleted.
func (s *State) ProjectServices(project string) []Service {
	return filter(s.Services, func(sv Service) bool { return sv.Spec.Project == project })
}

// checkProjects checks that the records are sorted and bounded.
func checkProjects(s *State) error {
	if len(s.Projects) > MaxProjects {
		return fmt.Errorf("too many projects: %d", len(s.Projects))
	}
	for i := 1; i < len(s.Projects); i++ {
		if s.Projects[i-1].Name >= s.Projects[i].Name {
			return fmt.Errorf("project %q is not after %q", s.Projects[i].Name, s.Projects[i-1].Name)
		}
	}
	return checkPreviews(s)
}
