package server

import (
	"context"

	"orch/agent/api"
	"orch/fsm"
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

	Bundles api.BundleStore
	Mounts  MountLister

	// The remaining fields may be nil.
	Leases     LeaseReporter
	Volumes    *api.VolumeAccess
	VolumePeer VolumePeer
	Backups    *api.BackupAccess
	Restores   *api.RestoreAccess
	PortRelay  *api.PortRelay
	Reboots    RebootPlanner
	Stats      *api.StatsSource
	Notifier   Notifier
	Calls      CallReporter
	Closer     NetworkCloser
	Isolation  IsolationReporter
	DNS        DNSProvider
	LogSearch  LogSearcher
	Audit      Auditor
	Copier     Copier
	Forwarder  PortForwarder
	Previews   api.PreviewWaker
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
	WrittenFiles WrittenFilesLister
}

// StateReader gives access to the replicated state.
type StateReader interface {
	// View returns the newest state that this node has.
	View() *fsm.State
	// Subscribe returns a channel that is signaled when the state changes, and a function that
	// unsubscribes.
	Subscribe() (<-chan struct{}, func())
	// Next returns a channel that is closed at the next log entry. Unlike Subscribe's signal, that is never put off.
	Next() <-chan struct{}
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
