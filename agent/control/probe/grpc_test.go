package probe

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// serveGRPC starts a gRPC server whose health service reports s. With UNKNOWN it has no health
// service.
func serveGRPC(t *testing.T, s healthpb.HealthCheckResponse_ServingStatus) string {
	t.Helper()
	server := grpc.NewServer()
	if s != healthpb.HealthCheckResponse_UNKNOWN {
		h := grpchealth.NewServer()
		h.SetServingStatus("", s)
		healthpb.RegisterHealthServer(server, h)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	t.Cleanup(func() { server.Stop(); <-ended })
	return l.Addr().String()
}

func TestProbeGRPC(t *testing.T) {
	s := appspec.Spec{Protocol: appspec.HTTP2}
	wantProbeResult(t, serveGRPC(t, healthpb.HealthCheckResponse_SERVING), s, "")
	wantProbeResult(t, serveGRPC(t, healthpb.HealthCheckResponse_UNKNOWN), s, "")
	wantProbeResult(t, serveGRPC(t, healthpb.HealthCheckResponse_NOT_SERVING), s, "gRPC health check returned NOT_SERVING")
	wantProbeResult(t, testutil.ReserveAddr(), s, "connection refused")
	wantProbeResult(t, testutil.Serve(t, func(c *net.TCPConn) { c.Read(make([]byte, 1)); <-t.Context().Done() }), s, "timeout 200ms")

	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthy" {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	web.Config.Protocols = new(http.Protocols)
	web.Config.Protocols.SetUnencryptedHTTP2(true)
	web.Start()
	defer web.Close()
	addr := web.Listener.Addr().String()
	wantProbeResult(t, addr, s, "") // another protocol over HTTP/2
	s.Health = appspec.Health{Type: appspec.HealthHTTP, Path: "/healthy"}
	wantProbeResult(t, addr, s, "")
	s.Health.Path = "/unhealthy"
	wantProbeResult(t, addr, s, "GET /unhealthy returned 404")

	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	p := New(nil)
	if err := p.Check(t.Context(), old.Listener.Addr().String(), appspec.Spec{Protocol: appspec.HTTP2}, time.Minute); err == nil ||
		strings.Contains(err.Error(), "timeout") {
		t.Errorf("a server that speaks HTTP/1.1 only: %v", err)
	}
}
