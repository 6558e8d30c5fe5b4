package fsm

import "orch/fsm/appspec"

// Phase is a container's lifecycle phase. Within a generation, phases only move forward; a relaunch
// starts a new generation.
type Phase string

// The phases, in order.
const (
	Pending  Phase = "pending"
	Starting Phase = "starting"
	Running  Phase = "running"
	Draining Phase = "draining"
	Stopped  Phase = "stopped"
)

// rank returns the position of a phase, or -1 if it is unknown.
func (p Phase) rank() int {
	switch p {
	case Pending:
		return 0
	case Starting:
		return 1
	case Running:
		return 2
	case Draining:
		return 3
	case Stopped:
		return 4
	}
	return -1
}

// NodeStatus is the leader's view of a node.
type NodeStatus string

// The states of a node, as `orchctl nodes` prints them.
const (
	NodeAlive    NodeStatus = "alive"
	NodeSuspect  NodeStatus = "suspect"
	NodeDead     NodeStatus = "dead"
	NodeLeft     NodeStatus = "left"
	NodeDraining NodeStatus = "draining"
)

func (s NodeStatus) valid() bool {
	switch s {
	case NodeAlive, NodeSuspect, NodeDead, NodeLeft, NodeDraining:
		return true
	}
	return false
}

// gone reports whether a node is dead or has left. Other nodes may then take its addresses, and it
// may return with different ones.
func (s NodeStatus) gone() bool { return s == NodeDead || s == NodeLeft }

// State is one version of the replicated state. All slices are sorted by their
// keys. It is immutable once published by a Store.
type State struct {
	// Level defines what the state and the log may contain (see NewestLevel). Absent means 1.
	Level     int    `json:"level,omitempty" level:"2"`
	ClusterID string `json:"cluster_id"`
	// Applied is the index of the last command applied, Term its Raft term.
	Applied uint64 `json:"applied"`
	Term    uint64 `json:"term"`
	// Changed is the last index that changed anything other than turns and request counts.
	Changed uint64 `json:"changed"`
	// Stamp is the newest timestamp of any command, in milliseconds since the Unix epoch. It is the
	// state's only clock and never goes backward.
	Stamp int64 `json:"stamp"`
	// ComparedAt is the timestamp of the last CompareStates.
	ComparedAt int64 `json:"compared_at,omitempty" level:"20"`

	// TurnFloor is above every turn of the deleted services. A service that reuses a name starts
	// here, so that no turn is issued twice.
	TurnFloor uint64 `json:"turn_floor,omitempty"`

	Services   []Service   `json:"services,omitempty"`   // by Name
	Containers []Container `json:"containers,omitempty"` // by Service, Number
	Nodes      []Node      `json:"nodes,omitempty"`      // by ID
	Leases     []Lease     `json:"leases,omitempty"`     // by Service, Node
	Events     []Event     `json:"events,omitempty"`     // oldest first, at most maxSharedEvents

	Trust Trust `json:"trust,omitzero"`

	Images     []KeptImage `json:"images,omitempty" level:"5"`     // by Key
	Registries []Registry  `json:"registries,omitempty" level:"5"` // by Host

	ACME         ACME          `json:"acme,omitzero" level:"7"`
	Certificates []Certificate `json:"certificates,omitempty" level:"7"` // by Names

	LastAddressNumber int `json:"inside,omitempty" level:"8"` // the most recently assigned Service.AddressNumber

	ReservedAddresses []ReservedAddress `json:"reserved_addresses,omitempty" level:"12"` // oldest first

	Volumes     []VolumeRecord    `json:"volumes,omitempty" level:"11"`     // by Key
	Directories []VolumeDirectory `json:"directories,omitempty" level:"11"` // by Key, Node

	Separated []SeparatedProject `json:"separated,omitempty" level:"11"` // by Project

	Backups  []BackupRecord  `json:"backups,omitempty" level:"14"`  // by Key
	Restores []VolumeRestore `json:"restores,omitempty" level:"14"` // by ID
	// BackupRepository is nil if the cluster has none.
	BackupRepository *BackupRepository `json:"backup_repository,omitempty" level:"14"`
	Export           ExportRecord      `json:"export,omitzero" level:"18"`
	ClusterRestore   ClusterRestore    `json:"cluster_restore,omitzero" level:"18"`

	// UsedReplicas are the sorted keys of the replica volumes that have or had data; see VolumeHistory.
	UsedReplicas []string `json:"used_replicas,omitempty" level:"14"`

	Notifications Notifications `json:"notifications,omitzero" level:"16"`

	WireGuard WireGuard `json:"wireguard,omitzero" level:"17"`

	PublicAPI PublicAPI `json:"public_api,omitzero" level:"18"`

	Reboot RollingReboot `json:"reboot,omitzero" level:"18"`

	Projects []Project `json:"projects,omitempty" level:"18"` // by Name

	KeptEnv  []KeptEnv `json:"kept_env,omitempty" level:"20"`  // by Project, Service
	EnvUndos []EnvUndo `json:"env_undos,omitempty" level:"20"` // by Project

	ApplyLocks []ApplyLock `json:"apply_locks,omitempty" level:"18"` // by Project

	DNS DNS `json:"dns,omitzero" level:"18"`

	Histories []ProjectHistory `json:"histories,omitempty" level:"19"` // by Project
}

// Service is a spec together with the service's cluster-wide state.
type Service struct {
	Name string       `json:"name"`
	Spec appspec.Spec `json:"spec"`
	// Revisions is its history, oldest first: up to MaxRevisions, plus any that a row still runs.
	// The last one has Spec.
	Revisions []Revision `json:"revisions,omitempty"`
	// Index is the last index that modified this service, not counting turns and request counts.
	Index uint64 `json:"index"`
	// Manual is the manually set number of replicas; 0 means autoscaling.
	Manual int `json:"manual,omitempty"`
	// Removing is true while the service is being deleted. Its containers drain first.
	Removing bool `json:"removing,omitempty"`
	// Stopped is true while the service should run no containers.
	Stopped bool `json:"stopped,omitempty" level:"11"`
	// Asleep is true if it is Stopped only because its preview sleeps.
	Asleep bool `json:"asleep,omitempty" level:"18"`
	// StartPending is true if it is Stopped only until an apply has finished its file. A rollback of its
	// project sets it too.
	StartPending bool `json:"start_pending,omitempty" level:"18"`
	// LastNodes are the nodes that had its containers when it was stopped, until it gets one again.
	// They have the data of its volumes without a scope.
	LastNodes []string `json:"last_nodes,omitempty" level:"11"`
	// Turn is the next turn to be issued.
	Turn uint64 `json:"turn"`
	// Buckets count the requests served, one bucket per second, oldest first.
	Buckets []Bucket `json:"buckets,omitempty"`
	// Decision is the last scaling decision.
	Decision Decision `json:"decision"`
	// Added is the time (ms) at which the service was created. If two services declare the same
	// route, the older one owns it.
	Added int64 `json:"added,omitempty" level:"2"`
	// Unfit lists the nodes that could not run it, each with its latest failure.
	Unfit []Unfit `json:"unfit,omitempty" level:"4"`
	// RolledBackImages are the last MaxRevisions images that it was rolled back from, oldest first.
	RolledBackImages []RolledBackImage `json:"rolled_back_images,omitempty" level:"19"`
	// Task is the latest run of the before command.
	Task Task `json:"task,omitzero" level:"8"`
	// Finished are its containers that have exited and are not restarted; see FinishedContainers.
	Finished []FinishedContainer `json:"finished,omitempty" level:"13"`
	// Jobs are the records of its scheduled jobs, by name.
	Jobs []JobState `json:"jobs,omitempty" level:"13"`
	// AddressNumber is the number of its service discovery address on every node's container network, from
	// 1.
	AddressNumber int `json:"inside,omitempty" level:"8"`
	// ReplicaAddresses are like AddressNumber for its replicas, from replica 1; see ReplicaAddress.
	ReplicaAddresses []int `json:"replica_addresses,omitempty" level:"14"`
	// ResponseReports are kept only during a rollout, by Node. Revision.Responses has their sum.
	ResponseReports []ResponseReport `json:"response_reports,omitempty" level:"15"`
	// Size is what it counts for in Usage.
	Size ServiceSize `json:"size,omitzero" level:"19"`
	// FailingReplacedAt is the time (ms) at which a row was last replaced because it failed requests.
	FailingReplacedAt int64 `json:"failing_replaced_at,omitempty" level:"21"`
	// UnhealthyRestartAt is the time (ms) of the last RestartUnhealthy.
	UnhealthyRestartAt int64 `json:"unhealthy_restart_at,omitempty" level:"21"`
	// Listening is observed once its spec MayBeWorker; see IsWorker.
	Listening Listening `json:"listening,omitempty" level:"22"`
	// FailedAlone is the last node that a row left because only it failed. That holds for every build.
	FailedAlone Unfit `json:"failed_alone,omitzero" level:"22"`
}

// Unfit is a node that could not run a build of a service.
type Unfit struct {
	Node  string `json:"node"`
	Build uint64 `json:"build"`
	At    int64  `json:"at"` // timestamp, ms
}

// Outcome is the status of a revision's rollout.
type Outcome string

// The outcomes of a rollout.
const (
	Rolling  Outcome = "rolling"
	Good     Outcome = "good"
	Failed   Outcome = "failed"
	Replaced Outcome = "replaced" // superseded before it finished
)

// Revision is one version of a service's spec, and the outcome of its rollout.
type Revision struct {
	Number uint64 `json:"number"` // from 1
	// Build identifies the container configuration, by the number of the first revision that had
	// it. Revisions of the same build differ only in settings that need no new containers.
	Build uint64       `json:"build"`
	Spec  appspec.Spec `json:"spec"`
	// BeforeFrom is the revision that required another run of the before command within this build,
	// or 0 if the build's first run still applies.
	BeforeFrom uint64 `json:"before_from,omitempty" level:"12"`
	// ImageID is what the image name resolved to when the spec was applied; empty if unknown.
	ImageID string `json:"image_id,omitempty"`
	// Fingerprint identifies the image's content on any engine; see Image.
	Fingerprint string `json:"fingerprint,omitempty" level:"4"`
	// Digest is the image's registry digest; empty if no registry was queried.
	Digest string `json:"digest,omitempty" level:"5"`
	At     int64  `json:"at"` // timestamp, ms
	By     string `json:"by,omitempty"`
	Why    string `json:"why,omitempty"`
	// From is the revision that this one rolls back to, or 0.
	From uint64 `json:"from,omitempty"`
	// Restart identifies a restart or a SetEnv, so that a retry is not mistaken for another one.
	Restart string    `json:"restart,omitempty"`
	Outcome Outcome   `json:"outcome"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	Ended   int64     `json:"ended,omitempty"` // timestamp of the outcome, ms
	// Responses compares its build with the one that it replaced, while both were serving.
	Responses Comparison `json:"responses,omitzero" level:"15"`
	// FirstResponse is kept only with rollout.max_errors. While it is awaited, the update waits, for at most
	// rollout.healthy_within from ResponseWaitFrom (ms).
	FirstResponse    FirstResponse `json:"first_response,omitempty" level:"22"`
	ResponseWaitFrom int64         `json:"response_wait_from,omitempty" level:"22"`
	// Trial is set until the revision is good, if it changes the checks.
	Trial *CheckTrial       `json:"trial,omitempty" level:"19"`
	Marks appspec.SpecMarks `json:"marks,omitzero" level:"19"`
	// SkipsBefore is set by the rollback of a project and by SetEnv, which never run the before command.
	SkipsBefore bool `json:"skips_before,omitempty" level:"19"`
	// TookKeptEnv is set if an apply has changed the variables to those that the project kept. They stay if it fails.
	TookKeptEnv bool `json:"took_kept_env,omitempty" level:"20"`
	// DataRestored is set by a rollback with data. The earlier revisions may not fit those data.
	DataRestored bool `json:"data_restored,omitempty" level:"19"`
	// Reach is what a container of its build was seen to do; see Service.ReachOf.
	Reach Reach `json:"reach,omitempty" level:"21"`
}

// Bucket holds the request statistics of one second.
type Bucket struct {
	Second int64  `json:"s"` // seconds since the Unix epoch
	Count  uint64 `json:"n"`
	// Busy is the total time that requests were in flight, and Worked the CPU time, both in ms. Two
	// requests of one second each add up to two seconds.
	Busy   uint64 `json:"b,omitempty" level:"9"`
	Worked uint64 `json:"w,omitempty" level:"9"`
}

// Decision is the desired number of replicas of a service, and the reason for it.
type Decision struct {
	Desired  int    `json:"desired"`
	Requests uint64 `json:"requests"` // in the window at the time of the decision
	At       int64  `json:"at"`       // timestamp, ms
	Reason   string `json:"reason"`
}

// Container is a row of the table. Its key is Service and Number.
type Container struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Node       string `json:"node"`
	Port       int    `json:"port"`
	// Status is true while the container is in rotation: it passes its health check, or serves because no
	// other does. See Health for its state.
	Status bool `json:"status"`
	// Desired is running, draining or stopped. The leader sets it.
	Desired Phase `json:"desired"`
	// Observed is pending, starting, running or stopped. The container's node sets it.
	Observed Phase `json:"observed"`
	// LocalAddr is the container's host:port on its node's bridge, or empty if only the published
	// port is reachable.
	LocalAddr string `json:"local_addr,omitempty"`
	// Build is the build of this generation; see Revision.
	Build uint64 `json:"build"`
	// Began is the time (ms) at which the row got its current build or node. Proven is true if it
	// has been healthy since then.
	Began  int64 `json:"began"`
	Proven bool  `json:"proven,omitempty"`
	// NextNode is where the row restarts after it has drained and stopped. If it is empty, the row
	// is removed.
	NextNode string `json:"next_node,omitempty"`
	// Paused is true on a row whose container stops for the move of a volume or the reboot of its
	// node. The row stays, and starts again afterwards.
	Paused bool `json:"paused,omitempty" level:"11"`
	// PausedEarly is true if PauseWorker has paused the row, ahead of the other users of its volume.
	PausedEarly bool `json:"paused_early,omitempty" level:"22"`
	// StandIn is true for a temporary row that serves while others are replaced. It is removed
	// first.
	StandIn bool      `json:"stand_in,omitempty"`
	Image   string    `json:"image"`
	ImageID string    `json:"image_id,omitempty"` // the image to run, if the node has it
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	// PortTaken is true if the node found the port in use by another process.
	PortTaken bool `json:"port_taken,omitempty"`
	// Failures counts the relaunches since it was last healthy for StableFor.
	Failures int `json:"failures,omitempty"`
	// RetryAt is the earliest time (ms) of the next relaunch, or 0.
	RetryAt int64 `json:"retry_at,omitempty"`
	// Since is the time (ms) of the last Status change, or of the start of the generation or its
	// container.
	Since int64 `json:"since"`
	// Silent is the time (ms) since which its container has been running but unresponsive; 0 while
	// it responds.
	Silent int64 `json:"silent,omitempty" level:"3"`
	// DrainDeadline is the latest time (ms) at which draining ends.
	DrainDeadline int64 `json:"drain_deadline,omitempty"`
	// Created is the index that placed the row, and Index the last one that modified it.
	Created uint64 `json:"created"`
	Index   uint64 `json:"index"`

	// NextPort is the port on which the row restarts on NextNode, or 0 if it keeps its port.
	NextPort int `json:"next_port,omitempty" level:"13"`

	// Ready is true while this generation passes the service's readiness check; see Spec.IsReady.
	Ready bool `json:"ready,omitempty" level:"14"`
	// UnreadyReason says why the readiness check failed. It is empty until the first result.
	UnreadyReason string `json:"unready_reason,omitempty" level:"14"`
	// Checked is true while this generation passes the service's rollout.check.
	Checked bool `json:"checked,omitempty" level:"14"`
	// CheckedUntil is the time (ms) at which Checked was last cleared.
	CheckedUntil int64 `json:"checked_until,omitempty" level:"14"`

	// OnDefaultNetwork is true if this generation began before its project was isolated.
	OnDefaultNetwork bool `json:"on_default_network,omitempty" level:"18"`
	// WasHealthy is true once this generation has passed its health check.
	WasHealthy bool `json:"was_healthy,omitempty" level:"18"`
	// Restarts is reset when the row is replaced as planned, as in a rolling update.
	Restarts Restarts `json:"restarts,omitzero" level:"18"`

	// PassedChecksOf is the last revision whose changed health check the row has passed; see CheckTrial.
	// TrialFailure is how this generation first failed a check that is on trial.
	PassedChecksOf uint64 `json:"passed_checks_of,omitempty" level:"19"`
	TrialFailure   string `json:"trial_failure,omitempty" level:"19"`

	// FailingOn is the node that has reported that this generation fails its requests; see ReportFailing.
	FailingOn string `json:"failing_on,omitempty" level:"21"`
	// UnhealthySince is the time (ms) since which this generation fails its health check although it answers,
	// or 0. Status then only means that it is in rotation; see MarkUnhealthy.
	UnhealthySince int64 `json:"unhealthy_since,omitempty" level:"21"`
	// Recovering is true from RestartUnhealthy until the next generation passes its health check or ends.
	// Any other restart of an unhealthy row sets it too, and it outlasts a pause.
	Recovering bool `json:"recovering,omitempty" level:"21"`

	// StopSkipped is true if its service has gone on without waiting for it to stop; see SkipStop.
	StopSkipped bool `json:"stop_skipped,omitempty" level:"22"`
}

// Restarts counts the relaunches of a row after a crash or a failed health check.
type Restarts struct {
	Count  int    `json:"count"`
	At     int64  `json:"at"`               // of the latest, ms
	Reason string `json:"reason,omitempty"` // of the latest
	// Series counts the latest restarts that each came within CrashLoopGap of the one before.
	Series int `json:"series,omitempty"`
	// Clean is true if the latest followed a clean exit, which ends a series.
	Clean bool `json:"clean,omitempty" level:"21"`
}

// CrashLoopGap (ms) is the longest time between two restarts of one crash loop.
const CrashLoopGap = 5 * 60_000

// Node is a member of the cluster. Its key is ID.
type Node struct {
	ID         string     `json:"id"`
	Addr       string     `json:"addr"`        // host that containers are published on
	APIAddr    string     `json:"api_addr"`    // host:port
	RaftAddr   string     `json:"raft_addr"`   // host:port
	GossipAddr string     `json:"gossip_addr"` // host:port
	ProxyAddr  string     `json:"proxy_addr"`  // host:port
	Version    string     `json:"version"`
	Status     NodeStatus `json:"status"`
	Reason     string     `json:"reason,omitempty"`
	Since      int64      `json:"since"` // timestamp of the last change of Status, ms
	// DrainDeadline is set while the node is drained. After this time (ms), its containers are
	// stopped without waiting for stand-ins.
	DrainDeadline int64 `json:"drain_deadline,omitempty"`
	// DiedLeaving is set if the node died while it was leaving. It continues to leave when it returns.
	DiedLeaving bool `json:"leaves,omitempty"`
	// Key is the digest of its certificate's public key.
	Key   string `json:"key,omitempty"`
	Index uint64 `json:"index"`
	// Labels are set by users; see LabelSet.
	Labels string `json:"labels,omitempty" level:"8"`
	// SharesVolumes lists the nodes with the same volume directory; see SharedWith.
	SharesVolumes string `json:"shares_volumes,omitempty" level:"11"`
	// VolumesUnknown is set from an upgrade until the node has listed its volume directories.
	VolumesUnknown bool `json:"volumes_unknown,omitempty" level:"11"`
	// AbandonData lets containers leave this node without their volumes that have no scope. The node also
	// passes on no images.
	AbandonData bool `json:"abandon_data,omitempty" level:"11"`
	// MemoryMiB is the memory of its machine; 0 until it has reported that.
	MemoryMiB int64 `json:"memory_mib,omitempty" level:"12"`
	// Rebooting is set from when a rolling reboot reaches the node until its machine is back.
	Rebooting bool `json:"rebooting,omitempty" level:"18"`
	// Joined is when it first joined (ms), or 0 if that was below level 20.
	Joined int64 `json:"joined,omitempty" level:"20"`
	// Impaired is set while its engine or its network fails, although it is alive. It gets containers last.
	Impaired bool `json:"impaired,omitempty" level:"22"`
	// SilentSince is the time (ms) since which its engine or its API does not respond, so that it stops nothing.
	SilentSince int64 `json:"silent_since,omitempty" level:"22"`
}

// Lease is the last range of turns that a node took for a service. It makes TakeTurns idempotent.
type Lease struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"` // identifies one run of the node's daemon
	Seq     uint64 `json:"seq"`
	From    uint64 `json:"from"`
	Count   uint64 `json:"count"`
}

// Event is a change that users may want to know about.
type Event struct {
	Index   uint64 `json:"index"`
	At      int64  `json:"at"` // timestamp, ms
	Kind    string `json:"kind"`
	Service string `json:"service,omitempty"`
	Number  int    `json:"number,omitempty"`
	Node    string `json:"node,omitempty"`
	Reason  string `json:"reason,omitempty"`
	By      string `json:"by,omitempty"` // who requested it; empty for the cluster itself
	// ID deduplicates repeated notes; see Note.
	ID string `json:"id,omitempty"`
	// Project is the project that it concerns, or that its service had at the time.
	Project string `json:"project,omitempty" level:"18"`
	// Code, Job and Volume are read with Cause.
	Code   CauseCode `json:"code,omitempty" level:"19"`
	Job    string    `json:"job,omitempty" level:"19"`
	Volume string    `json:"volume,omitempty" level:"19"`
	// Share is the share of the event log that it counts for, unless that is Project.
	Share string `json:"share,omitempty" level:"19"`
}

// Limits of the state.
const (
	// MaxEvents is where new events begin to replace old ones; see eventsPerShare. A thousand events cover
	// more than a night of failures, in under 200 KiB.
	MaxEvents = 1000
	// MaxRevisions is how many revisions a service keeps: two working weeks of daily releases, and
	// under a megabyte with the largest specs.
	MaxRevisions = 10
	// MaxReason is the longest reason kept, in bytes: one line of a terminal. See also maxQuotingReason.
	MaxReason = 200
	// MaxTurnsPerTake limits the turns issued at once. A node that serves 100,000 req/s takes 5,000
	// for 50 ms, so a request for many times that is a bug.
	MaxTurnsPerTake = 1 << 16
)
