package fsm

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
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
	// PlainNames marks an isolated project that its first use has created. Its new services and volumes need no
	// prefix. Such a service's name is free again after its removal, so it is not among KeptServices.
	PlainNames bool `json:"plain_names,omitempty" level:"23"`
	// FormerName is its name before the last AdoptProject.
	FormerName string `json:"former_name,omitempty" level:"23"`

	Preview Preview `json:"preview,omitzero"`
}

// ProjectSettings are what users set for a project.
type ProjectSettings struct {
	// Hosts and Ports are the only ones that users who are scoped to the project may use.
	Hosts []string `json:"hosts,omitempty"`
	Ports []int    `json:"ports,omitempty"`
	// CallAll lets its containers call the services of every project.
	CallAll bool `json:"call_all,omitempty"`
	// SharedNetworks are the external networks that connect it with other projects.
	SharedNetworks []string `json:"shared_networks,omitempty" level:"23"`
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
	sameNetworks := slices.Equal(s.SharedNetworks, other.SharedNetworks)
	return sameAccess && sameNetworks && sameResources && s.Previews.Equal(other.Previews)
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
			errs = append(errs, fmt.Errorf("%s", appspec.Fault{Key: key, Value: fmt.Sprint(value), Want: want}))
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

	networks := s.SharedNetworks
	check(len(networks) <= maxProjectEntries, "shared_networks", len(networks), fmt.Sprintf("at most %d entries", maxProjectEntries))
	for _, network := range networks[:min(len(networks), maxProjectEntries)] {
		check(appspec.ValidNetworkName(network), "shared_networks", fmt.Sprintf("%.80q", network), appspec.ExpectedNetworkName)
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

// ProjectServices returns the services of a project, including those that are being deleted.
func (s *State) ProjectServices(project string) []Service {
	services := slices.Grow([]Service(nil), s.countServices(project))
	for sv := range s.servicesOf(project) {
		services = append(services, *sv)
	}
	return services
}

// servicesOf is ProjectServices without the copies. The caller must not modify a service.
func (s *State) servicesOf(project string) iter.Seq[*Service] {
	return func(yield func(*Service) bool) {
		for i := range s.Services {
			if sv := &s.Services[i]; sv.Spec.Project == project && !yield(sv) {
				return
			}
		}
	}
}

func (s *State) countServices(project string) (count int) {
	for range s.servicesOf(project) {
		count++
	}
	return count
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

// MaxProjectNames limits Project.Names and Project.DeletableVolumes. Beyond it, the oldest are dropped.
const MaxProjectNames = 512

// appendName returns a copy of names with one more, and without the oldest if they are too many.
func appendName(names []string, name string) []string {
	return append(slices.Clip(names[max(0, len(names)+1-MaxProjectNames):]), name)
}

// define adds names that must not lead outside the project.
func (p *Project) define(names []string) {
	for _, name := range names {
		if !slices.Contains(p.Names, name) {
			p.Names = appendName(p.Names, name)
		}
	}
	p.OutsideNames = filter(p.OutsideNames, func(name string) bool { return !slices.Contains(names, name) })
}

// recordProject updates the records for a spec that has passed checkOwnership. old is the spec that
// it replaces.
func (d *draft) recordProject(old, spec appspec.Spec, restored bool) error {
	if d.AtLevel() < ProjectLevel {
		return nil
	}

	former, adopted := d.Project(old.Project)
	adopted = adopted && old.Project != spec.Project
	if adopted { // its other services go on using these names
		p, _ := d.editProject(former.Name) // it exists
		p.Names = filter(p.Names, func(name string) bool { return !slices.Contains(old.OwnNames(), name) })
	}

	if spec.Project == "" {
		return nil
	}

	p, err := d.editProject(spec.Project)
	if err != nil {
		return err
	}

	p.define(spec.OwnNames())
	if p.Isolated && restored {
		d.keepRestoredNames(p, spec)
	}

	if adopted && len(d.ProjectServices(former.Name)) == 0 {
		if p.Settings.IsZero() {
			p.Settings, p.Index = former.Settings, d.index
		}
		p.Upgraded = max(p.Upgraded, former.Upgraded)
		p.define(former.Names)
		if d.isUnused(former.Name) {
			d.dropProjectRecord(former.Name)
		}
	}

	return nil
}

// WithProjectNames returns a spec with the separated names that apply in its containers. Specs of an
// isolated project do not list them, so that a new service does not replace the others' containers.
func (s *State) WithProjectNames(spec appspec.Spec) appspec.Spec {
	if s.IsIsolated(spec.Project) {
		spec.Separated.Services = s.SeparatedNames(spec.Project).Services
	}
	return spec
}

// NameStaysInside reports whether a name must not lead from a project's containers to another
// project, because the project's own file defines it.
func (s *State) NameStaysInside(project, name string) bool {
	p, _ := s.Project(project)
	short, _, _ := strings.Cut(name, ".")
	if service, _, isReplica := parseReplicaName(short); isReplica && slices.Contains(p.Names, service) {
		_, isService := s.Service(name)
		return !isService || slices.Contains(p.Names, name)
	}
	return slices.Contains(p.Names, name)
}

// The values of OriginalName.Kind.
const (
	OriginalProject = "project"
	OriginalService = "service"
	OriginalVolume  = "volume"
)

const (
	// MaxOriginalLength limits OriginalName.Original and Key, in bytes. Most file systems allow no longer name.
	MaxOriginalLength = 255
	// maxOriginalNames limits Project.OriginalNames. Beyond it, the oldest are dropped.
	maxOriginalNames = 2 * MaxProjectNames
)

// OriginalName is the name that orchctl has converted into the name of a project, a service or a volume. The
// conversion loses characters, so only this record tells a second name with the same result from the first.
type OriginalName struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"` // in the cluster
	Original string `json:"original"`
	// Key is a volume's key in its Compose file, if the file gives it a name that other projects can use too.
	Key string `json:"key,omitempty"`
	// Shared marks the name of a project that is older than its first record. Other directories may have used such a
	// project all along.
	Shared bool `json:"shared,omitempty"`
}

// Validate returns an error unless the state can hold the record.
func (o OriginalName) Validate() error {
	knownKind := o.Kind == OriginalProject || o.Kind == OriginalService || o.Kind == OriginalVolume
	validOriginal := o.Original != "" && max(len(o.Original), len(o.Key)) <= MaxOriginalLength
	if !knownKind || !appspec.ValidProjectName(o.Name) || !validOriginal {
		return fmt.Errorf("%w: original_names: expected a project, service or volume with an original of 1 to %d bytes, "+
			"got %.20q %.80q with %.80q", ErrOutOfRange, MaxOriginalLength, o.Kind, o.Name, o.Original)
	}
	return nil
}

// OriginalsOf returns the originals of one name. A volume has several if an earlier release has merged them.
func OriginalsOf(records []OriginalName, kind, name string) (originals []string) {
	for _, r := range records {
		if r.Kind == kind && r.Name == name {
			originals = append(originals, r.Original)
		}
	}
	return originals
}

// recordOriginals replaces the originals of each name that the records have.
func (p *Project) recordOriginals(records []OriginalName) {
	if len(records) == 0 {
		return
	}

	all := filter(p.OriginalNames, func(old OriginalName) bool {
		return slices.Contains(records, old) || OriginalsOf(records, old.Kind, old.Name) == nil
	})
	for _, r := range records {
		if !slices.Contains(all, r) {
			all = append(slices.Clip(all), r)
		}
	}

	excess := len(all) - maxOriginalNames
	p.OriginalNames = filter(all, func(r OriginalName) bool {
		if excess <= 0 || r.Kind == OriginalProject {
			return true
		}
		excess--
		return false
	})
}

// SeparatedProject records the separated names of a project. It outlives the project's services,
// so that a file that is applied after a delete finds its volumes again.
type SeparatedProject struct {
	Project string            `json:"project"`
	Names   appspec.Separated `json:"names"`
}

// maxSeparatedProjects is the number of records above which those of projects without a service or
// a volume are dropped.
const maxSeparatedProjects = 256

// SeparatedNames returns the separated names of a project.
func (s *State) SeparatedNames(project string) appspec.Separated {
	if i, ok := findSeparated(s.Separated, project); ok {
		return s.Separated[i].Names
	}
	return appspec.Separated{}
}

func findSeparated(s []SeparatedProject, project string) (int, bool) {
	return slices.BinarySearchFunc(s, project, func(p SeparatedProject, project string) int { return cmp.Compare(p.Project, project) })
}

// recordSeparated adds the separated names of a spec to those of its project.
func (d *draft) recordSeparated(spec appspec.Spec) {
	if spec.Separated.IsZero() || d.AtLevel() < VolumeLevel {
		return
	}
	if len(d.Separated) >= maxSeparatedProjects {
		d.Separated = filter(d.Separated, d.projectInUse)
	}
	d.Separated, d.Changed = slices.Clone(d.Separated), d.index
	i, ok := findSeparated(d.Separated, spec.Project)
	if !ok {
		d.Separated = slices.Insert(d.Separated, i, SeparatedProject{Project: spec.Project})
	}
	d.Separated[i].Names = d.Separated[i].Names.With(spec.Separated)
}

func (s *State) projectInUse(p SeparatedProject) bool {
	if s.IsIsolated(p.Project) || len(s.ProjectKeptEnv(p.Project)) > 0 {
		return true
	}
	for _, name := range p.Names.Volumes {
		if len(s.DirectoriesOf(name)) > 0 {
			return true
		}
	}
	return slices.ContainsFunc(s.Services, func(sv Service) bool { return sv.Spec.Project == p.Project }) ||
		slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Project == p.Project })
}

// maxNameLength is the maximum length of a service or volume name.
const maxNameLength = 31

// SeparatedName returns PROJECT-NAME. If that is too long, and from the second attempt on, the name
// is shortened and ends with a hash.
func SeparatedName(project, nameInFile string, attempt int) string {
	prefix := strings.ReplaceAll(project, "_", "-")
	if prefix == "" || prefix[0] < 'a' { // a name begins with a letter
		prefix = "p" + prefix
	}
	if name := prefix + "-" + nameInFile; len(name) <= maxNameLength && attempt == 0 {
		return name
	}
	hash := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d", project, nameInFile, attempt))
	const readable = maxNameLength - len("-123456")
	name := fmt.Sprintf("%.*s-%s", max(8, readable-len(nameInFile)-1), prefix, nameInFile)
	return fmt.Sprintf("%.*s-%.3x", readable, name, hash)
}

func hasValue(names map[string]string, name string) bool {
	for _, value := range names {
		if value == name {
			return true
		}
	}
	return false
}

// TakeOver marks the data that 'orchctl apply --take-over' has imported from Docker Compose. It ends with the
// volume's epoch.
type TakeOver struct {
	Project string `json:"project"`
	// LastStart is when a container of the old application had last started, in ms on its server's clock. After a
	// later start, that application may have writes that the volume lacks.
	LastStart int64 `json:"last_start,omitempty"`
	// Mounted is set once a service mounts the volume, which may then have writes that the old application lacks.
	Mounted bool `json:"mounted,omitempty"`
}

// IsUnfinished reports whether the data are still only a copy of the old application's.
func (t TakeOver) IsUnfinished() bool { return t.Project != "" && !t.Mounted }

// Validate accepts the zero value, and a take-over for a valid project name.
func (t TakeOver) Validate() error {
	if t != (TakeOver{}) && !appspec.ValidProjectName(t.Project) {
		return fmt.Errorf("%w: take_over=%q: expected the name of a project", ErrOutOfRange, truncate(t.Project))
	}
	return nil
}

// isTakenOverBy reports whether the take-over of a project has imported a volume that no service has mounted yet.
func (s *State) isTakenOverBy(project, volume string) bool {
	if s.AtLevel() < ResilienceLevel {
		return false
	}

	record, _ := s.Volume(volume)
	return record.TakeOver.IsUnfinished() && record.TakeOver.Project == project
}
