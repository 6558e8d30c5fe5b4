package fsm

// InitCluster is the first command of every log. It sets the cluster's ID and credentials.
type InitCluster struct {
	ClusterID string     `json:"cluster_id"`
	Authority *Authority `json:"authority,omitempty"`
	Gossip    *GossipKey `json:"gossip,omitempty"`
	Token     *JoinToken `json:"token,omitempty"`
	By        string     `json:"by,omitempty"`
	// Level is the initial state level. It can be the newest, because there are no other nodes yet.
	Level int `json:"level,omitempty"`
}

// PutNode adds a node as alive, or updates its addresses or version. A node that had left becomes
// alive again; a dead one stays dead until the leader sees it.
type PutNode struct {
	Node Node `json:"node"`
}

// SetNodeStatus records the leader's view of a node.
type SetNodeStatus struct {
	ID     string     `json:"id"`
	Seen   uint64     `json:"seen"` // Node.Index
	Status NodeStatus `json:"status"`
	Reason string     `json:"reason,omitempty"`
	// Revoke also revokes the node's key immediately.
	Revoke bool   `json:"revoke,omitempty"`
	By     string `json:"by,omitempty"`
}

// RemoveNode removes a node without containers from the state, and revokes its key.
type RemoveNode struct {
	ID string `json:"id"`
	By string `json:"by,omitempty"`
}

// PutService adds a service or replaces its spec, creating a revision. Seen is the Service.Index
// and Base the revision that the change is based on; 0 accepts any. Restart, which is unique per
// request, replaces every container even if the spec is unchanged. ImageID is what the image name
// resolved to; a different ID counts as a change, because a tag can move to a new image.
type PutService struct {
	Spec    Spec   `json:"spec"`
	Seen    uint64 `json:"seen,omitempty"`
	Base    uint64 `json:"base,omitempty"`
	Restart string `json:"restart,omitempty"`
	ImageID string `json:"image_id,omitempty"`
	By      string `json:"by,omitempty"`
	Why     string `json:"why,omitempty"`
	// Fingerprint identifies the image's content; see Image.
	Fingerprint string `json:"fingerprint,omitempty" level:"4"`
	// Digest is the image's registry digest.
	Digest string `json:"digest,omitempty" level:"5"`
	// Shadowed accepts routes that belong to another service, which keeps them. It is used to
	// restore a state that had such a conflict.
	Shadowed bool `json:"shadowed,omitempty" level:"2"`
	// DataFrom is the node whose directory a new cluster volume uses, if several nodes have one.
	DataFrom string `json:"data_from,omitempty" level:"11"`
	// Stopped creates the service in the stopped state, for a restore. It does not stop an existing
	// one.
	Stopped bool `json:"stopped,omitempty" level:"11"`
	// StartPending says that Stopped is only meant to last until the rest of the file is applied.
	StartPending bool `json:"start_pending,omitempty" level:"18"`
	// KeepProject refuses to replace a service of another open project, and to mount one of
	// OwnVolumes if another project has it.
	KeepProject bool `json:"keep_project,omitempty" level:"18"`
	// OwnVolumes are the volumes of Spec that its file does not mean to share.
	OwnVolumes []string `json:"own_volumes,omitempty" level:"18"`
	// Share allows the State.SharedUses that involve an isolated project.
	Share bool `json:"share,omitempty" level:"18"`
	// IfAbsent leaves a service that exists as it is.
	IfAbsent bool `json:"if_absent,omitempty" level:"18"`
	// Manual is the Service.Manual of a new service, for a restore.
	Manual int `json:"manual,omitempty" level:"18"`
	// RolledBackImages are those of a new service, for a restore.
	RolledBackImages []RolledBackImage `json:"rolled_back_images,omitempty" level:"19"`
	// Marks are those of the new revision. Without any, an unchanged spec keeps its own.
	Marks SpecMarks `json:"marks,omitzero" level:"19"`
	// Deployment is nil if an older client has asked for the change.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// RemoveService starts deleting a service. The service is removed with its last container.
type RemoveService struct {
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
	// Deployment is set if an apply removes the service. Without it or the project's lock, it is no deployment.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// ManualScale sets the number of replicas. Count 0 returns the service to autoscaling.
type ManualScale struct {
	Service string `json:"service"`
	Count   int    `json:"count"`
	By      string `json:"by,omitempty"`
}

// Decide records a scaling decision.
type Decide struct {
	Service  string   `json:"service"`
	Seen     uint64   `json:"seen"` // Service.Index
	Decision Decision `json:"decision"`
}

// Place adds a row: generation 1, to be started by Node.
type Place struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	Node    string `json:"node"`
	Port    int    `json:"port"`
	Reason  string `json:"reason,omitempty"`
	StandIn bool   `json:"stand_in,omitempty"`
}

// Row identifies a row, and the version of it that a command is based on.
type Row struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Seen       uint64 `json:"seen"` // Container.Index
}

// SetStatus records the result of a health check. Silent means that the check timed out rather than
// failed: the container is busy or hung.
type SetStatus struct {
	Row    Row       `json:"row"`
	Status bool      `json:"status"`
	Reason string    `json:"reason,omitempty"`
	Code   CauseCode `json:"code,omitempty" level:"19"`
	Silent bool      `json:"silent,omitempty" level:"3"`
}

// Relaunch starts the next generation of a row, on Node and Port.
type Relaunch struct {
	Row      Row       `json:"row"`
	Node     string    `json:"node"`
	Port     int       `json:"port"`
	Failures int       `json:"failures"`
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
	// Unfit means that the row moves because its node could not run it. The service records that
	// node.
	Unfit bool `json:"unfit,omitempty" level:"4"`
}

// BackOff delays a row's next relaunch until RetryAt (ms).
type BackOff struct {
	Row      Row       `json:"row"`
	RetryAt  int64     `json:"retry_at"`
	Failures int       `json:"failures"`
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
}

// Drain takes a row out of rotation permanently. Deadline is a timestamp in ms.
type Drain struct {
	Row      Row    `json:"row"`
	Deadline int64  `json:"deadline"`
	Reason   string `json:"reason,omitempty"`
}

// Stop tells a drained row's node to stop it. The row is removed once it has stopped.
type Stop struct {
	Row    Row    `json:"row"`
	Reason string `json:"reason,omitempty"`
}

// Forget removes a draining or stopping row whose node cannot confirm that it has stopped.
type Forget struct {
	Row    Row    `json:"row"`
	Reason string `json:"reason,omitempty"`
}

// Observe is a node's report about one of its rows. It needs no Seen, because the phases of a
// generation only move forward. Created is the row's Created index, which keeps a late report about
// a removed row from affecting its successor; 0 matches any.
type Observe struct {
	Node       string    `json:"node"`
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Created    uint64    `json:"created,omitempty"`
	Phase      Phase     `json:"phase"`
	LocalAddr  string    `json:"local_addr,omitempty"`
	PortTaken  bool      `json:"port_taken,omitempty"`
	Reason     string    `json:"reason,omitempty"`
	Code       CauseCode `json:"code,omitempty" level:"19"`
	// ImageID and Fingerprint identify the image that the container was started from; see Image.
	ImageID     string `json:"image_id,omitempty" level:"4"`
	Fingerprint string `json:"fingerprint,omitempty" level:"4"`
	// Completed means that the container exited with code 0 by itself; see Spec.MayComplete.
	Completed bool `json:"completed,omitempty" level:"13"`
}

// TakeTurns issues Count turns to a node and counts Served requests. Its result is the first turn,
// a uint64. Repeating the same Epoch and Seq returns the same range.
type TakeTurns struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"`
	Seq     uint64 `json:"seq"`
	Count   uint64 `json:"count"`
	Served  uint64 `json:"served"`
	// Busy and Worked are the load of this node's containers; see Bucket.
	Busy   uint64 `json:"busy,omitempty" level:"9"`
	Worked uint64 `json:"worked,omitempty" level:"9"`
	// Ago is the age of these counts in seconds, if the node could not reach a leader earlier.
	Ago uint32 `json:"ago,omitempty" level:"10"`
}

// Note adds an event and changes nothing else. The proposer chooses ID so that a repeated note is
// recorded once. Notes without an ID are not deduplicated.
type Note struct {
	ID      string    `json:"id"`
	What    string    `json:"kind"`
	Service string    `json:"service,omitempty"`
	Number  int       `json:"number,omitempty"`
	Node    string    `json:"node,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	By      string    `json:"by,omitempty"`
}

// Renew drains a row and, once it has stopped, restarts it on Node with the same number and port.
// Build must be the service's newest build, or the command is stale.
type Renew struct {
	Row      Row    `json:"row"`
	Node     string `json:"node"`
	Build    uint64 `json:"build"`
	Deadline int64  `json:"deadline"` // drain deadline; a timestamp in ms
	Reason   string `json:"reason,omitempty"`

	// Port replaces the row's port at the restart, unless it is 0.
	Port int `json:"port,omitempty" level:"13"`
}

// RollBack creates a new revision from revision To. Left must be the service's newest revision.
// Failed marks Left as failed.
type RollBack struct {
	Service string `json:"service"`
	Left    uint64 `json:"left"`
	To      uint64 `json:"to"`
	Failed  bool   `json:"failed,omitempty"`
	By      string `json:"by,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Deployment is nil if the leader or an older client has asked for the rollback.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// EndRollout records the outcome of a service's newest revision.
type EndRollout struct {
	Service  string    `json:"service"`
	Revision uint64    `json:"revision"`
	Outcome  Outcome   `json:"outcome"` // good or failed
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
}

// DrainNode moves all containers off a node by Deadline (ms), and keeps new ones away. Deadline 0
// ends the drain.
type DrainNode struct {
	ID       string `json:"id"`
	Deadline int64  `json:"deadline,omitempty"`
	By       string `json:"by,omitempty"`
	// AbandonData sets Node.AbandonData.
	AbandonData bool `json:"abandon_data,omitempty" level:"11"`
}

// Kind implements Command.
func (InitCluster) Kind() Kind   { return KindInitCluster }
func (PutNode) Kind() Kind       { return KindPutNode }
func (SetNodeStatus) Kind() Kind { return KindSetNodeStatus }
func (RemoveNode) Kind() Kind    { return KindRemoveNode }
func (PutService) Kind() Kind    { return KindPutService }
func (RemoveService) Kind() Kind { return KindRemoveService }
func (ManualScale) Kind() Kind   { return KindManualScale }
func (Decide) Kind() Kind        { return KindDecide }
func (Place) Kind() Kind         { return KindPlace }
func (SetStatus) Kind() Kind     { return KindSetStatus }
func (Relaunch) Kind() Kind      { return KindRelaunch }
func (BackOff) Kind() Kind       { return KindBackOff }
func (Drain) Kind() Kind         { return KindDrain }
func (Stop) Kind() Kind          { return KindStop }
func (Forget) Kind() Kind        { return KindForget }
func (Observe) Kind() Kind       { return KindObserve }
func (TakeTurns) Kind() Kind     { return KindTakeTurns }
func (Note) Kind() Kind          { return KindNote }
func (Renew) Kind() Kind         { return KindRenew }
func (RollBack) Kind() Kind      { return KindRollBack }
func (EndRollout) Kind() Kind    { return KindEndRollout }
func (DrainNode) Kind() Kind     { return KindDrainNode }
