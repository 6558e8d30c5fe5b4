package api

import (
	"context"
	"log/slog"
)

// wholeNode is a backend in one value, so that a test can embed a fakeNode and override a method.
type wholeNode interface {
	StateReader
	Proposer
	Upgrader
	Joiner
	NodeManager
	QuorumManager
	Recoverer
	StatusReporter
	LogReader
	Executor
	SnapshotExporter
	Prober
	Admitter
	UserManager
	KeyManager
	ImageResolver
	ImageSource
	ImageReceiver
	CertificateService
	FaultInjector
}

func newTestServer(n wholeNode, options ...Option) *Server {
	b := Backend{
		State: n, Proposer: n, Upgrader: n, Joiner: n, Nodes: n, Quorum: n, Recoverer: n, Status: n, Logs: n,
		Executor: n, Snapshots: n, Prober: n, Admitter: n, Users: n, Keys: n, ImageResolver: n, ImageSource: n,
		ImageReceiver: n, Certificates: n, Faults: n,
	}
	b.ImageVolumes, _ = n.(ImageVolumeReader)
	b.Unplaced, _ = n.(UnplacedLister)
	return New(b, slog.New(slog.DiscardHandler), options...)
}

func withVolumePeer(p VolumePeer) Option { return func(s *Server) { s.backend.VolumePeer = p } }

func (n *fakeNode) CrashLogs(_ context.Context, q LogQuery) ([]CrashLog, error) {
	return []CrashLog{{Service: q.Service, Number: q.Number, How: "exit code 3"}}, nil
}
