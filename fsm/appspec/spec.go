package appspec

import "time"

// Spec defines a service: its image, routes, health check and scaling. WithDefaults fills in its
// zero fields.
type Spec struct {
	Name  string `json:"name" yaml:"name"`
	Image string `json:"image" yaml:"image"`
	// Pull says when the registry is queried to resolve the image; see PullMissing.
	Pull    string            `json:"pull,omitempty" yaml:"pull,omitempty" level:"5"`
	Command []string          `json:"command,omitempty" yaml:"command,omitempty"`
	Env     map[string]string `json:"env,omitempty" yaml:"env,omitempty"`
	// SecretEnv holds environment variables whose values are always stored sealed.
	SecretEnv map[string]string `json:"secret_env,omitempty" yaml:"secret_env,omitempty"`
	User      string            `json:"user,omitempty" yaml:"user,omitempty"` // USER or USER:GROUP, by name or number

	// EnvSet holds the variables of 'orchctl env set'. It is no key of spec files: an apply keeps it as it is.
	EnvSet map[string]SetVariable `json:"env_set,omitempty" yaml:"-" level:"19"`

	// SecretArgs holds sealed values that commands refer to as ${secret:NAME}; see ExpandSecrets.
	SecretArgs map[string]string `json:"secrets,omitempty" yaml:"secrets,omitempty" level:"13"`

	// The fields from here to Labels default to the image's settings; see checkContainerSettings.
	Entrypoint []string `json:"entrypoint,omitempty" yaml:"entrypoint,omitempty" level:"7"`
	WorkingDir string   `json:"working_dir,omitempty" yaml:"working_dir,omitempty" level:"7"`
	StopSignal string   `json:"stop_signal,omitempty" yaml:"stop_signal,omitempty" level:"7"`
	// Tmpfs lists writable in-memory directories, in addition to /tmp and the volumes.
	Tmpfs []string `json:"tmpfs,omitempty" yaml:"tmpfs,omitempty" level:"7"`
	// ReadOnly set to false makes the root filesystem writable. Changes are lost with the
	// container.
	ReadOnly *bool `json:"read_only,omitempty" yaml:"read_only,omitempty" level:"7"`
	// Capabilities lists which of DefaultCapabilities root keeps. The default is none.
	Capabilities []string          `json:"capabilities,omitempty" yaml:"capabilities,omitempty" level:"7"`
	Labels       map[string]string `json:"labels,omitempty" yaml:"labels,omitempty" level:"7"`

	// Hostname and Init override the defaults of DefaultsLevel; see HostnameOf and HasInit.
	Hostname string            `json:"hostname,omitempty" yaml:"hostname,omitempty" level:"12"`
	Init     *bool             `json:"init,omitempty" yaml:"init,omitempty" level:"12"`
	ShmSize  Size              `json:"shm_size,omitempty" yaml:"shm_size,omitempty" level:"12"`
	Ulimits  map[string]Ulimit `json:"ulimits,omitempty" yaml:"ulimits,omitempty" level:"12"`
	// DefaultsLevel is the level whose defaults the service uses; 0 means those from before level
	// 12. The server sets it when the service is added, so that a new default does not change
	// existing services.
	DefaultsLevel int `json:"defaults_level,omitempty" yaml:"-" level:"12"`

	// The fields from here to Sysctls mean what they do in Docker; see checkDockerOptions.
	ExtraHosts []string          `json:"extra_hosts,omitempty" yaml:"extra_hosts,omitempty" level:"13"`
	DNSSearch  []string          `json:"dns_search,omitempty" yaml:"dns_search,omitempty" level:"13"`
	GroupAdd   []string          `json:"group_add,omitempty" yaml:"group_add,omitempty" level:"13"`
	TTY        bool              `json:"tty,omitempty" yaml:"tty,omitempty" level:"13"`
	StdinOpen  bool              `json:"stdin_open,omitempty" yaml:"stdin_open,omitempty" level:"13"`
	Sysctls    map[string]string `json:"sysctls,omitempty" yaml:"sysctls,omitempty" level:"13"`
	// TmpfsOptions replaces the default mount options of directories in Tmpfs, including the size.
	TmpfsOptions map[string]string `json:"tmpfs_options,omitempty" yaml:"tmpfs_options,omitempty" level:"13"`
	// ImageTmp keeps the image's /tmp, instead of mounting a tmpfs there.
	ImageTmp bool `json:"image_tmp,omitempty" yaml:"image_tmp,omitempty" level:"13"`
	// AllowSetuid turns off no-new-privileges, so that sudo and file capabilities work.
	AllowSetuid bool `json:"allow_setuid,omitempty" yaml:"allow_setuid,omitempty" level:"13"`

	// ContainerPort is where the service listens inside its container.
	ContainerPort int `json:"container_port,omitempty" yaml:"container_port,omitempty"`
	// PortBase is the first host port that its containers are published on.
	PortBase int `json:"port_base,omitempty" yaml:"port_base,omitempty"`
	// Hosts are the host names that it serves: shop.example.com, or *.example.com for all
	// subdomains. Without hosts it serves every host that no other service has.
	Hosts  []string `json:"hosts,omitempty" yaml:"hosts,omitempty" level:"6"`
	Routes []string `json:"routes,omitempty" yaml:"routes,omitempty"` // path prefixes
	// StripPrefix removes the route's prefix from the paths that containers see.
	StripPrefix bool `json:"strip_prefix,omitempty" yaml:"strip_prefix,omitempty" level:"7"`
	// Before is a command that must succeed in a new version before its rollout starts.
	Before []string `json:"before,omitempty" yaml:"before,omitempty" level:"8"`
	// BeforeTimeout limits the time that Before may take; zero is no limit.
	BeforeTimeout Duration `json:"before_timeout,omitempty" yaml:"before_timeout,omitempty" level:"12"`
	// TaskEntrypoint is the entrypoint of Before and Jobs, which otherwise have none; see InheritEntrypoint.
	TaskEntrypoint []string `json:"task_entrypoint,omitempty" yaml:"task_entrypoint,omitempty" level:"23"`
	// Headers are set on every response. An empty value removes the header.
	Headers map[string]string `json:"headers,omitempty" yaml:"headers,omitempty" level:"8"`
	// Redirect maps a host or path prefix to a redirect target.
	Redirect map[string]string `json:"redirect,omitempty" yaml:"redirect,omitempty" level:"8"`
	// Page is the HTML error page that is served while no container is available.
	Page string `json:"page,omitempty" yaml:"page,omitempty" level:"8"`
	// Private services have no routes. Other services reach them by name.
	Private bool `json:"private,omitempty" yaml:"private,omitempty" level:"8"`
	// Protocol is the protocol of its containers. Empty means HTTP.
	Protocol string `json:"protocol,omitempty" yaml:"protocol,omitempty" level:"8"`
	// PublicPort is the port on which every node accepts connections for a TCP service.
	PublicPort int `json:"public_port,omitempty" yaml:"public_port,omitempty" level:"8"`
	// Ports are TCP ports that every node forwards to the containers.
	Ports []PublishedPort `json:"ports,omitempty" yaml:"ports,omitempty" level:"13"`
	// ClientAddress set to false hides the clients' addresses on the published TCP ports; see fsm.KeepsClientAddress.
	ClientAddress *bool `json:"client_address,omitempty" yaml:"client_address,omitempty" level:"23"`
	// Aliases are further names by which containers reach the service.
	Aliases []string `json:"aliases,omitempty" yaml:"aliases,omitempty" level:"13"`
	Volumes []Volume `json:"volumes,omitempty" yaml:"volumes,omitempty"`
	// Project groups the services of one file, so that services removed from the file can be found.
	Project string `json:"project,omitempty" yaml:"project,omitempty" level:"8"`
	// Separated lists the project's separated services, which this service's containers reach by
	// their plain names, and this service's separated volumes. orchctl apply sets it.
	Separated Separated `json:"separated,omitzero" yaml:"separated,omitempty" level:"11"`
	// SharedWith lists the other projects that may call the service; see fsm.State.MayCall.
	SharedWith []string `json:"shared_with,omitempty" yaml:"shared_with,omitempty" level:"18"`
	// Networks decide which services of an isolated project may call each other.
	Networks Networks `json:"networks,omitempty" yaml:"networks,omitempty" level:"23"`
	// Nodes lists the labels that a node must have to run its containers.
	Nodes  map[string]string `json:"nodes,omitempty" yaml:"nodes,omitempty" level:"8"`
	Files  []File            `json:"files,omitempty" yaml:"files,omitempty" level:"8"`
	Mounts []Mount           `json:"mounts,omitempty" yaml:"mounts,omitempty" level:"8"`

	// Certificates are certificates of the cluster that its containers get as files.
	Certificates []CertificateMount `json:"certificates,omitempty" yaml:"certificates,omitempty" level:"23"`

	// Bundles are directories and files that orchctl has uploaded for a Compose file.
	Bundles []Bundle `json:"bundles,omitempty" yaml:"bundles,omitempty" level:"13"`

	// RunOnce makes the service run to completion, once for each build.
	RunOnce bool `json:"run_once,omitempty" yaml:"run_once,omitempty" level:"13"`
	// Restart says which containers are restarted when they exit; see RestartAlways.
	Restart string `json:"restart,omitempty" yaml:"restart,omitempty" level:"13"`
	// DependsOn maps services to the condition that a new build waits for; see ConditionStarted.
	DependsOn map[string]string `json:"depends_on,omitempty" yaml:"depends_on,omitempty" level:"13"`

	// Jobs are commands that run on a schedule, by name.
	Jobs map[string]Job `json:"jobs,omitempty" yaml:"jobs,omitempty" level:"13"`

	// Ready is the readiness check. It decides which containers get traffic, and never restarts one.
	Ready *Probe `json:"ready,omitempty" yaml:"ready,omitempty" level:"14"`

	// The proxy applies the fields from here to RateLimit; see checkProxyOptions.
	Compress bool `json:"compress,omitempty" yaml:"compress,omitempty" level:"15"`
	Sticky   bool `json:"sticky,omitempty" yaml:"sticky,omitempty" level:"15"`
	// Allow lists the addresses and prefixes of the only clients that are served.
	Allow []string `json:"allow,omitempty" yaml:"allow,omitempty" level:"15"`
	// BasicAuth maps user names to bcrypt hashes, which are always stored sealed.
	BasicAuth map[string]string `json:"basic_auth,omitempty" yaml:"basic_auth,omitempty" level:"15"`
	RateLimit *RateLimit        `json:"rate_limit,omitempty" yaml:"rate_limit,omitempty" level:"15"`

	// KeepAlive set to true always reuses connections to the containers, and set to false never does. Without it,
	// the proxy decides for each container, and each check gets a new connection.
	KeepAlive *bool `json:"keep_alive,omitempty" yaml:"keep_alive,omitempty" level:"21"`
	// Buffer set to false streams request bodies and responses, so a slow client occupies a container.
	Buffer *bool `json:"buffer,omitempty" yaml:"buffer,omitempty" level:"23"`
	// MaxInFlight is how many requests each node sends to one container at a time; zero is no limit.
	MaxInFlight int `json:"max_in_flight,omitempty" yaml:"max_in_flight,omitempty" level:"22"`
	// Deny refuses clients before Allow and the other access rules are checked.
	Deny DenyRules `json:"deny,omitzero" yaml:"deny,omitempty" level:"22"`

	// Alert says when the service is reported as failing, slow or short of memory.
	Alert AlertRules `json:"alert,omitzero" yaml:"alert,omitempty" level:"19"`

	Health    Health    `json:"health" yaml:"health,omitempty"`
	Scale     Scale     `json:"scale" yaml:"scale,omitempty"`
	Resources Resources `json:"resources" yaml:"resources,omitempty"`
	Rollout   Rollout   `json:"rollout" yaml:"rollout,omitempty"`

	// Turn is "leased" or "exact".
	Turn string `json:"turn,omitempty" yaml:"turn,omitempty"`
	// Uncounted lists path prefixes whose requests do not count for autoscaling. Paths outside
	// /api/ count only with AllRequests. nil selects the defaults, and an empty list means none.
	Uncounted      []string `json:"uncounted,omitzero" yaml:"uncounted,omitempty"`
	ExposeInternal bool     `json:"expose_internal,omitempty" yaml:"expose_internal,omitempty"`
	DebugHeaders   bool     `json:"debug_headers,omitempty" yaml:"debug_headers,omitempty"`
	// MaxBody is the largest request body, in bytes.
	MaxBody int64 `json:"max_body,omitempty" yaml:"max_body,omitempty"`
	// Timeout limits the wait for response headers.
	Timeout Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	// Drain bounds the wait for in-flight requests before a planned stop.
	Drain Duration `json:"drain,omitempty" yaml:"drain,omitempty"`
	// Grace is the time between SIGTERM and SIGKILL at a planned stop.
	Grace Duration `json:"grace,omitempty" yaml:"grace,omitempty"`

	Source SpecSource `json:"-" yaml:"-"`
}

// SpecMarks say how a spec was made. They are stored beside it, so that they never make a revision.
// Without them, its origin is unknown.
type SpecMarks struct {
	Compose bool `json:"compose,omitempty"` // it was converted from a Compose file
	// GuessedCheck is set if the conversion, and not the file, decided whether the port is checked.
	GuessedCheck bool `json:"guessed_check,omitempty"`
	// AllowsWorker is set if the file does not ask for StartFirst, which earlier conversions left out of the spec.
	AllowsWorker bool `json:"allows_worker,omitempty" level:"22"`
	// SafeDefaults is set once an orchctl of 2.0.0 or later has applied the service.
	SafeDefaults bool `json:"safe_defaults,omitempty" level:"23"`
	// UnsavedMounts are where a container's files would be lost with it. Without SafeDefaults they are unknown.
	UnsavedMounts UnsavedMounts `json:"unsaved_mounts,omitempty" level:"23"`
	// ForRun is set if 'orchctl run' has stored the service, and no apply; see fsm.Service.IsOnlyForRun.
	ForRun bool `json:"for_run,omitempty" level:"23"`
}

// HasUnknownMounts reports whether 1.0.0 has converted the spec from a Compose file, and so recorded no UnsavedMounts.
func (m SpecMarks) HasUnknownMounts() bool { return m.Compose && !m.SafeDefaults }

// WithLasting returns m with those marks of other that are about the service, and not about one of its revisions.
// An unchanged apply stores them, and a rollback keeps them.
func (m SpecMarks) WithLasting(other SpecMarks) SpecMarks {
	if !m.SafeDefaults {
		m.UnsavedMounts = other.UnsavedMounts
	}
	m.AllowsWorker = m.AllowsWorker || other.AllowsWorker
	m.SafeDefaults = m.SafeDefaults || other.SafeDefaults
	return m
}

// The values of Spec.Pull; empty is PullMissing.
const (
	// PullMissing queries the registry, and falls back to the cluster's image if that fails.
	PullMissing = "missing"
	PullAlways  = "always" // fails if the registry is unavailable
	PullNever   = "never"  // uses only the images on the nodes
)

// WithDefaults returns s with every zero field set to its default. The scaling
// rule is the original orchestrator's: floor(N/20)+1 over two minutes, 1 to 10.
func (s Spec) WithDefaults() Spec {
	s = s.withRunOnceDefaults()
	setDefault(&s.ContainerPort, 8000)
	setDefault(&s.PortBase, 8000)
	setDefault(&s.Health.Path, defaultHealthPath)
	setDefault(&s.Health.Timeout, s.defaultHealthTimeout())
	setDefault(&s.Health.Failures, 1)
	setDefault(&s.Health.StartTimeout, Duration(15*time.Second))

	setDefault(&s.Scale.Min, 1)
	if s.HasScope(ScopeCluster) || s.HasScope(ScopeReplica) {
		setDefault(&s.Scale.Max, s.Scale.Min)
	}
	setDefault(&s.Scale.Max, max(DefaultMaxContainers, s.Scale.Min))
	if s.Scale.byLoad() {
		setDefault(&s.Scale.Window, Duration(30*time.Second))
	} else {
		setDefault(&s.Scale.Window, Duration(2*time.Minute))
		setDefault(&s.Scale.RequestsPerContainer, 20)
	}

	if s.Scale.Workers != 0 {
		setDefault(&s.Scale.Cooldown, Duration(5*time.Minute))
	}
	setDefault(&s.Scale.Cooldown, Duration(2*time.Minute))

	setDefault(&s.Resources.MemoryMiB, 256)
	setDefault(&s.Resources.CPUs, 1)
	setDefault(&s.Resources.Pids, 256)
	setDefault(&s.Rollout.Parallel, 1)
	setDefault(&s.Rollout.HealthyWithin, s.defaultHealthyWithin())
	setDefault(&s.Turn, "leased")
	setDefault(&s.MaxBody, 16<<20)
	setDefault(&s.Timeout, Duration(30*time.Second))
	setDefault(&s.Drain, Duration(30*time.Second))
	setDefault(&s.Grace, Duration(10*time.Second))

	if len(s.Routes) == 0 && s.Public() {
		s.Routes = []string{"/"}
	}
	if s.Uncounted == nil {
		s.Uncounted = []string{"/api/v1/_health", "/api/v1/_crash", "/api/v1/_count"}
	}

	return s
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

// SpecSource holds facts about a spec's file that only the client knows, because parsing fills in
// the defaults. It is never stored.
type SpecSource struct {
	// DefaultScale is set if the file sets neither scale.max nor a scale.min above 1. In a file without volumes, a
	// target for autoscaling also asks for replicas.
	DefaultScale bool
	Compose      bool // it is a Docker Compose file
	// DefaultTarget is set if the file has a range of replicas, but no target for autoscaling.
	DefaultTarget bool
	// DataFrom is the user's choice for fsm.PutService.DataFrom.
	DataFrom string
	// DefaultBackup is the backup of the volumes that the client adds under generated names.
	DefaultBackup *Backup
	Marks         SpecMarks // for fsm.PutService.Marks
}
