package routing

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
	"orch/scripts/testkit/fixture"
	"orch/scripts/testkit/testutil"
)

func TestClientAddressBeginsWithTheNextApply(t *testing.T) {
	s := fixture.NewStore(t)
	spec := appspec.Spec{Name: "mail", Image: "x", Protocol: appspec.TCP, PublicPort: 25}.WithDefaults()
	direct, required := spec, spec
	direct.ClientAddress, required.ClientAddress = new(false), new(true)

	for _, step := range []struct {
		name    string
		command fsm.Command
		want    proxy.ClientAddressMode
	}{
		{"level of 1.0.0", fsm.SetLevel{Level: fsm.SafeDefaultsLevel - 1, Seen: 1 << 20}, proxy.ClientAddressOff},
		{"apply of 1.0.0", fsm.PutService{Spec: spec}, proxy.ClientAddressOff},
		{"upgrade --finish", fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: 1 << 20}, proxy.ClientAddressOff},
		{"unchanged apply", fsm.PutService{Spec: spec, Marks: appspec.SpecMarks{SafeDefaults: true}}, proxy.ClientAddressOn},
		{"restart", fsm.PutService{Spec: spec, Restart: "now"}, proxy.ClientAddressOn},
		{"false", fsm.PutService{Spec: direct}, proxy.ClientAddressOff},
		{"true", fsm.PutService{Spec: required}, proxy.ClientAddressRequired},
	} {
		fixture.Apply(t, s, s.View().Applied+1, step.command)
		for _, sv := range Table(s.View(), "n1", NewLocalRestarts(func() {})).Services {
			if sv.Name == spec.Name && sv.ClientAddress != step.want {
				t.Errorf("after %s: mode = %q, want %q", step.name, sv.ClientAddress, step.want)
			}
		}
	}
}

func TestHandshakesAreLimitedForEachNode(t *testing.T) {
	var limiter handshakeLimiter
	var release func()
	for range maxClientHandshakes {
		release, _ = limiter.acquire(t.Context(), "n2")
	}

	if _, err := limiter.acquire(t.Context(), "n3"); err != nil {
		t.Errorf("another node: %v, want a slot", err)
	}

	release()
	release() // frees no second slot
	if _, err := limiter.acquire(t.Context(), "n2"); err != nil {
		t.Errorf("after a release: %v, want a slot", err)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := limiter.acquire(ended, "n2"); err == nil {
		t.Error("got a slot beyond the limit")
	}
}

func TestStreamToANodeCanBeReset(t *testing.T) {
	ended := make(chan error, 1)
	conn, err := net.Dial("tcp", testutil.Serve(t, func(conn *net.TCPConn) {
		_, err := io.Copy(io.Discard, conn)
		ended <- err
	}))
	if err != nil {
		t.Fatal(err)
	}

	stream := nodeStream{conn: tls.Client(&pki.Conn{Conn: conn}, &tls.Config{})}
	if err := errors.Join(stream.SetLinger(0), conn.Close()); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the other node read %v, want a reset", err)
	}
}
