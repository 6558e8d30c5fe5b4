package api

import (
	"context"
	"crypto"
	"io"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Backend is what the server needs from its node. A field must be set if a route that uses it can
// be called.
type Backend struct {
	State    StateReader
	Proposer Proposer
	Upgrader Upgrader

	Joiner    Joiner
	Nodes     NodeManager
	Quorum    QuorumManager
	Recoverer Recoverer

	Status    StatusReporter
	PublicAPI PublicAPIReporter
	Logs      LogReader
	Executor  Executor
	Snapshots SnapshotExporter
	Prober    Prober
	Faults    FaultInjector

	Admitter     Admitter
	Users        UserManager
	Keys         KeyManager
	Unsealer     Unsealer
	Certificates CertificateService

	ImageResolver ImageResolver
	ImageSource   ImageSource
	ImageReceiver ImageReceiver

	Bundles BundleStore
	Mounts  MountLister

	// The remaining fields may be nil.
	Leases     LeaseReporter
	Volumes    *VolumeAccess
	VolumePeer VolumePeer
	Backups    *BackupAccess
	Restores   *RestoreAccess
	PortRelay  *PortRelay
	Reboots    RebootPlanner
	Stats      *StatsSource
	Notifier   Notifier
	Calls      CallReporter
	Closer     NetworkCloser
	DNS        DNSProvider
	LogSearch  LogSearcher
	Audit      Auditor
	Forwarder  PortForwarder
	Previews   PreviewWaker
	Exports    ClusterRestorer
	Ports      PortOpener
	Locator    Locator
	Lag        LagWaiter

	JobLogs      JobLogReader
	ImageVolumes ImageVolumeReader
	ImageChecker ImageChecker
	Unplaced     UnplacedLister
	Reports      ReportCollector
	Chains       ChainChecker
}

// StateReader gives access to the replicated state.
type StateReader interface {
	// View returns the newest state that this node has.
	View() *fsm.State
	// Subscribe returns a channel that is signaled when the state changes, and a function that
	// unsubscribes.
	Subscribe() (<-chan struct{}, func())
	// LeaderView returns the state with all committed entries applied. It fails on a follower.
	LeaderView(ctx context.Context) (*fsm.State, error)
}

// Proposer commits commands.
type Proposer interface {
	// Propose commits a command through the leader, wherever that is.
	Propose(ctx context.Context, c fsm.Command) (any, error)
	// ProposeHere commits a command if this node is the leader, and otherwise returns ErrNoLeader.
	ProposeHere(ctx context.Context, c fsm.Command) (any, error)
	// CatchUp waits briefly until this node has applied everything that the leader has. It returns
	// ErrNotReady if the node is still behind, and ErrNoLeader if no leader has responded.
	CatchUp(ctx context.Context) error
	// Unconfirmed returns the nodes that do not promptly confirm that they have applied everything
	// that this node has.
	Unconfirmed(ctx context.Context) []string
}

// Upgrader lets nodes of two releases share a cluster.
type Upgrader interface {
	// CheckSupported returns an error if some node would not understand a command.
	CheckSupported(ctx context.Context, c fsm.Command) error
	// FinishUpgrade raises the state level to the highest that every node supports.
	FinishUpgrade(ctx context.Context, by string) (Upgrade, error)
}

// Joiner makes this node a member of a new or existing cluster.
type Joiner interface {
	Init(ctx context.Context, by string) (Admission, error)
	Join(ctx context.Context, addr, token string) (Admission, error)
}

// NodeManager takes nodes out of service.
type NodeManager interface {
	// Leave makes this node leave the cluster.
	Leave(ctx context.Context, by string) error
	// RemoveNode removes a lost node from the cluster. With force it also removes a live one.
	RemoveNode(ctx context.Context, id string, force bool, by string) error
	// DrainNode moves all containers off a node and keeps new ones away. Until the deadline, each
	// waits for a stand-in.
	DrainNode(ctx context.Context, id string, within time.Duration, by string) error
}

// QuorumManager changes the Raft leader and voters.
type QuorumManager interface {
	// Transfer transfers leadership. by is empty if another node forwarded the request.
	Transfer(ctx context.Context, to, by string) error
	// RemoveVoter removes a rejoining node from the Raft configuration. It fails on a follower.
	RemoveVoter(ctx context.Context, id string) error
}

// Recoverer restores a cluster that has permanently lost its quorum.
type Recoverer interface {
	Recovery(ctx context.Context) (Recovery, error)
	// Recover runs its safety checks within ctx. Once started, the recovery completes even if ctx
	// is done.
	Recover(ctx context.Context, o RecoverRequest, by string) (Recovery, error)
	// Follow is requested by the recovered node.
	Follow(ctx context.Context, o FollowRequest) error
}

// StatusReporter reports on this node and on the cluster as this node sees it.
type StatusReporter interface {
	Status(ctx context.Context) Status
	Report() Report
	// Ready returns why this node should not receive requests, or nil.
	Ready() error
}

// LogReader reads the output of containers.
type LogReader interface {
	Logs(ctx context.Context, q LogQuery, w io.Writer) error
	// CrashLogs returns the crash logs of dead containers.
	CrashLogs(ctx context.Context, q LogQuery) ([]CrashLog, error)
}

// Executor runs commands in containers.
type Executor interface {
	// Exec runs a command and returns its exit code.
	Exec(ctx context.Context, o ExecRequest, streams ExecStreams) (int, error)
}

// SnapshotExporter exports the replicated state.
type SnapshotExporter interface {
	// Archive returns a snapshot file. With stale, it may be behind the leader.
	Archive(ctx context.Context, stale bool) ([]byte, error)
}

// Prober runs health checks for other nodes.
type Prober interface {
	// Probe checks the health of a local container. An error means that the check could not run.
	Probe(ctx context.Context, r RowRef) (ProbeResult, error)
	// Suspect makes the leader check a row immediately. It does not block.
	Suspect(r RowRef)
}

// FaultInjector injects faults for chaos testing.
type FaultInjector interface {
	// Chaos injects a fault if the cluster can tolerate it. For a pause it returns when the pause is
	// over; canceling ctx ends the pause.
	Chaos(ctx context.Context, o ChaosRequest, by string) (ChaosTarget, error)
}

// Admitter admits new nodes and manages the join token.
type Admitter interface {
	// BeginAttempt counts a join attempt from an address, and refuses it after too many failures. The
	// caller must report the result to done; a nil error does not count against the address.
	BeginAttempt(from string) (done func(error), err error)
	// Admit admits a node whose connection presented key.
	Admit(ctx context.Context, r AdmitRequest, key string) (Admitted, error)
	JoinToken(ctx context.Context) (JoinToken, error)
	// NewJoinToken replaces the join token.
	NewJoinToken(ctx context.Context, o TokenRequest, by string) (JoinToken, error)
}

// UserManager lists, grants and revokes access to the API.
type UserManager interface {
	// Trust describes the cluster's CAs, keys and users.
	Trust(ctx context.Context) (Trust, error)
	Grant(ctx context.Context, g GrantRequest, by string) (Granted, error)
	Revoke(ctx context.Context, name, by string) error
}

// KeyManager rotates the cluster's keys and seals secrets.
type KeyManager interface {
	// RotateCA starts a CA rotation, which the leader completes. key is the calling user's, who needs
	// a certificate from the new CA; it is nil on the Unix socket.
	RotateCA(ctx context.Context, by string, key crypto.PublicKey) (Rotated, error)
	// RotateGossip starts a gossip key rotation, which the leader completes.
	RotateGossip(ctx context.Context, by string) error
	// Seal encrypts the secret values of a spec, and verifies those that are already sealed.
	Seal(s appspec.Spec) (appspec.Spec, error)
}

// CertificateService prepares the commands that store TLS certificates and ACME accounts.
type CertificateService interface {
	// Pair finds a certificate and its key in files, and seals the key.
	Pair(files [][]byte) (fsm.PutCertificate, error)
	// Account registers the cluster's account with an ACME server. Until the terms of service are
	// accepted, it only returns their URL.
	Account(ctx context.Context, a ACMEAccount) (c fsm.SetACME, terms string, err error)
}

// ImageResolver queries registries and the container engine about image names.
type ImageResolver interface {
	// Image resolves the image of a spec; the result is empty if the image is unknown. A digest from
	// an earlier plan is used as is.
	Image(ctx context.Context, s appspec.Spec, digest string) (ResolvedImage, error)
	// Login verifies registry credentials and seals the password.
	Login(ctx context.Context, host, user, password string) (fsm.PutRegistry, error)
}

// ImageVolumeReader reads the configuration of images.
type ImageVolumeReader interface {
	// ImageVolumes returns the paths of an image's VOLUME instructions. An unknown image has none.
	ImageVolumes(ctx context.Context, name string, image ResolvedImage) ([]string, error)
}

// ImageSource serves this node's images to other nodes.
type ImageSource interface {
	// InspectImage describes the local image with that key.
	InspectImage(ctx context.Context, key string) (ImageDetails, error)
	// SendImage writes an archive of the image without the given number of base layers.
	SendImage(ctx context.Context, key string, without int, w io.Writer) error
	// Machine returns how many of an image's base layers this node has, and the node's platform.
	Machine(ctx context.Context, layers []string) (NodeImageInfo, error)
}

// ImageReceiver accepts the images that users push.
type ImageReceiver interface {
	// OfferImage returns which parts of an image have to be uploaded.
	OfferImage(ctx context.Context, o ImageOffer) (ImageUploadPlan, error)
	// ReceiveLayer receives a layer, starting at offset from. size is that of the whole layer.
	ReceiveLayer(ctx context.Context, key, layer string, from, size int64, r io.Reader) error
	// PushImage distributes an image to every node after its layers have been uploaded.
	PushImage(ctx context.Context, o ImageOffer) error
}
