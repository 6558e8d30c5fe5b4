package api

import (
	"context"
	"io"
	"log/slog"
	"net/http"

	"gopkg.in/yaml.v3"

	"orch/agent/specfile"
	"orch/fsm"
)

// Node is everything that a server needs, as one interface.
//
// Deprecated: Use Backend.
type Node interface {
	Table
	Writer
	Operator
	Self
	Peer
	Recoverer
	Truster
	Upgrader
	Imager
	Certifier
	Breaker
}

// NewServer returns a server whose whole backend is node.
//
// Deprecated: Use New.
func NewServer(node Node, log *slog.Logger, options ...Option) *Server {
	return New(Backend{
		State:         node,
		Proposer:      node,
		Upgrader:      node,
		Joiner:        node,
		Nodes:         node,
		Quorum:        node,
		Recoverer:     node,
		Status:        node,
		Logs:          nodeLogs{node},
		Executor:      node,
		Snapshots:     node,
		Prober:        node,
		Admitter:      node,
		Users:         node,
		Keys:          node,
		ImageResolver: node,
		ImageSource:   node,
		ImageReceiver: node,
		Certificates:  node,
		Faults:        node,
	}, log, options...)
}

// Deprecated: Set [Backend.Volumes].
func WithVolumeAccess(a VolumeAccess) Option { return func(s *Server) { s.backend.Volumes = &a } }

// Deprecated: Set [Backend.VolumePeer].
func WithVolumePeer(p VolumePeer) Option { return func(s *Server) { s.backend.VolumePeer = p } }

// Deprecated: Set [Backend.Backups].
func WithBackupAccess(a BackupAccess) Option { return func(s *Server) { s.backend.Backups = &a } }

// Deprecated: Set [Backend.Restores].
func WithRestoreAccess(a RestoreAccess) Option { return func(s *Server) { s.backend.Restores = &a } }

// Deprecated: Set [Backend.PortRelay].
func WithPortRelay(relay PortRelay) Option { return func(s *Server) { s.backend.PortRelay = &relay } }

// Deprecated: Set [Backend.Stats].
func WithStats(source StatsSource) Option { return func(s *Server) { s.backend.Stats = &source } }

// Deprecated: Set [Backend.Notifier].
func WithNotifier(n Notifier) Option { return func(s *Server) { s.backend.Notifier = n } }

// findOptionalMethods keeps a Backend working that was written before these three fields existed.
func (b *Backend) findOptionalMethods() {
	if b.JobLogs == nil {
		b.JobLogs, _ = b.Logs.(JobLogReader)
	}
	if b.ImageVolumes == nil {
		b.ImageVolumes, _ = b.ImageResolver.(ImageVolumeReader)
	}
	if b.Unplaced == nil {
		b.Unplaced, _ = b.Status.(UnplacedLister)
	}
}

// nodeLogs adapts a Node to LogReader.
type nodeLogs struct{ Self }

func (n nodeLogs) CrashLogs(ctx context.Context, q LogQuery) ([]CrashLog, error) {
	return n.LastWords(ctx, q)
}

// Table is a part of Node.
//
// Deprecated: Use StateReader.
type Table interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Writer is a part of Node.
//
// Deprecated: Use Proposer.
type Writer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
	ProposeHere(ctx context.Context, c fsm.Command) (any, error)
	CatchUp(ctx context.Context) error
}

// Operator is a part of Node.
//
// Deprecated: Use Joiner, NodeManager, QuorumManager and ImageResolver.
type Operator interface {
	Joiner
	NodeManager
	Transfer(ctx context.Context, to, by string) error
	Image(ctx context.Context, s fsm.Spec, digest string) (ResolvedImage, error)
}

// Self is a part of Node.
//
// Deprecated: Use StatusReporter, LogReader, Executor and SnapshotExporter.
type Self interface {
	StatusReporter
	Logs(ctx context.Context, q LogQuery, w io.Writer) error
	LastWords(ctx context.Context, q LogQuery) ([]CrashLog, error)
	Executor
	SnapshotExporter
}

// Peer is a part of Node.
//
// Deprecated: Use Prober, QuorumManager and StateReader.
type Peer interface {
	Prober
	TakeVote(ctx context.Context, id string) error
	LeaderView(ctx context.Context) (*fsm.State, error)
}

// Truster is a part of Node.
//
// Deprecated: Use Admitter, UserManager, KeyManager and Proposer.
type Truster interface {
	Admitter
	UserManager
	KeyManager
	Unconfirmed(ctx context.Context) []string
}

// Imager is a part of Node.
//
// Deprecated: Use ImageSource, ImageReceiver and ImageResolver.
type Imager interface {
	ImageSource
	ImageReceiver
	Login(ctx context.Context, host, user, password string) (fsm.PutRegistry, error)
}

// Certifier is a part of Node.
//
// Deprecated: Use CertificateService.
type Certifier = CertificateService

// Breaker is a part of Node.
//
// Deprecated: Use FaultInjector.
type Breaker = FaultInjector

// Shown is the argument of Dashboard.
//
// Deprecated: Use DashboardHandler, which does not need it.
type Shown interface {
	Table
	Self
}

// Dashboard returns the read-only status page.
//
// Deprecated: Use DashboardHandler.
func Dashboard(node Shown) http.Handler { return DashboardHandler(node, node) }

// MaxSpecFile limits a spec file, in bytes.
//
// Deprecated: Use specfile.MaxSize.
const MaxSpecFile = specfile.MaxSize

// SpecFault is one problem in a spec file.
//
// Deprecated: Use specfile.Fault.
type SpecFault = specfile.Fault

// SpecFileError lists all problems in a spec file.
//
// Deprecated: Use specfile.Error.
type SpecFileError = specfile.Error

// ParseSpecs reads the services in a YAML file.
//
// Deprecated: Use specfile.Parse.
func ParseSpecs(file string, content []byte) ([]fsm.Spec, error) {
	return specfile.Parse(file, content)
}

// ParseSpec reads one YAML document.
//
// Deprecated: Use specfile.ParseDocument.
func ParseSpec(file string, root *yaml.Node) (fsm.Spec, SpecFileError) {
	return specfile.ParseDocument(file, root)
}

// WriteSpec returns a spec as a YAML file.
//
// Deprecated: Use specfile.Marshal.
func WriteSpec(spec fsm.Spec) ([]byte, error) { return specfile.Marshal(spec) }

// ReadBeside reads a small file whose path is relative to another file.
//
// Deprecated: Use specfile.ReadInclude.
func ReadBeside(file, name string) (content []byte, executable bool, fault string) {
	return specfile.ReadInclude(file, name)
}

// Closest returns the known word that is closest to typed.
//
// Deprecated: Use specfile.Closest.
func Closest(typed string, known []string) (meant string, typos int) {
	return specfile.Closest(typed, known)
}

// Deprecated: Use [HealthHandler].
func Signs(node interface{ Ready() error }) http.Handler { return HealthHandler(node) }

// Deprecated: Use [ResolvedImage].
type Meaning = ResolvedImage

// Deprecated: Use [ErrUnsafeFault].
var ErrUnborne = ErrUnsafeFault

// Deprecated: Use [ErrBadRequest].
var ErrBad = ErrBadRequest

// Deprecated: Use [ChaosRequest].
type ChaosOrder = ChaosRequest

// Deprecated: Use [ExecRequest].
type ExecOrder = ExecRequest

// Deprecated: Use [ExecStreams].
type ExecTalk = ExecStreams

// Deprecated: Use [GrantRequest].
type GrantOrder = GrantRequest

// Deprecated: Use [TokenRequest].
type TokenOrder = TokenRequest

// Deprecated: Use [RecoverRequest].
type RecoverOrder = RecoverRequest

// Deprecated: Use [FollowRequest].
type FollowOrder = FollowRequest

// Deprecated: Use [CrashLog].
type LastWords = CrashLog

// Deprecated: Use [Client.CrashLogs].
func (c *Client) LastWords(ctx context.Context, q LogQuery) ([]CrashLog, error) {
	return c.CrashLogs(ctx, q)
}

// Deprecated: Use [Client.RemoveVoter].
func (c *Client) TakeVote(ctx context.Context, id string) error { return c.RemoveVoter(ctx, id) }

// Deprecated: Use [Client.DisableACME].
func (c *Client) DropACME(ctx context.Context) error { return c.DisableACME(ctx) }

// Deprecated: Use [Client.ImageDetails].
func (c *Client) ImageAbout(ctx context.Context, key string) (ImageDetails, error) {
	return c.ImageDetails(ctx, key)
}

// Deprecated: Use [Client.NodeImageInfo].
func (c *Client) ImageMachine(ctx context.Context, layers []string) (NodeImageInfo, error) {
	return c.NodeImageInfo(ctx, layers)
}

// Deprecated: Use [RevocationResult].
type ShutOut = RevocationResult

// Deprecated: Use [RequireDirectHost].
func OnlyHere(next http.Handler) http.Handler { return RequireDirectHost(next) }

// Deprecated: Use [ClassifyForwardError].
func Reached(err error) error { return ClassifyForwardError(err) }

// Deprecated: Use [JoinOr].
func Listed[T ~string](words []T) string { return JoinOr(words) }

// Deprecated: Use [LogPosition].
type Holding = LogPosition

// Deprecated: Use [ProbeResult].
type Verdict = ProbeResult

// Deprecated: Use [ImageDetails].
type ImageAbout = ImageDetails

// Deprecated: Use [ImageUploadPlan].
type ImageWants = ImageUploadPlan

// Deprecated: Use [NodeImageInfo].
type ImageMachine = NodeImageInfo

// Deprecated: Use [UserInfo].
type PersonInfo = UserInfo

// Deprecated: Use [Report.SupportedLevel].
func (r Report) Knows() int { return r.SupportedLevel() }
