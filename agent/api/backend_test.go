package api

import (
	"context"
	"log/slog"
	"net/http"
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

// clientThrough returns a client whose requests go to a transport in place of the network.
func clientThrough(transport http.RoundTripper) *Client {
	outer := &http.Transport{}
	outer.RegisterProtocol("http", transport)
	return NewClient("n1", outer)
}

// clientOfHandler returns a client whose requests go straight to a handler.
func clientOfHandler(h http.HandlerFunc) *Client { return clientThrough(inProcessTransport{h}) }

type writeFunc func([]byte) (int, error)

func (f writeFunc) Write(b []byte) (int, error) { return f(b) }
