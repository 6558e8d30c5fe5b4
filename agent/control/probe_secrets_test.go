package control

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestProbeReasonsHaveNoSecretsOrEscapes(t *testing.T) {
	grpc := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "14")
		w.Header().Set("Grpc-Message", "%1B[31mdenied:%0Ah%C3%BCnter2 horse")
	}))
	grpc.Config.Protocols = new(http.Protocols)
	grpc.Config.Protocols.SetUnencryptedHTTP2(true)
	grpc.Start()
	defer grpc.Close()
	notHTTP := testutil.Serve(t, func(c *net.TCPConn) {
		c.Read(make([]byte, 1))
		fmt.Fprint(c, "denied: hünter2 horse\r\n\r\n")
		io.Copy(io.Discard, c)
	})
	secrets := appspec.Spec{SecretEnv: map[string]string{"PASSWORD": "hünter2 horse"}}
	v := &fsm.State{}
	v.Services = []fsm.Service{{Name: "shop", Revisions: []fsm.Revision{{Spec: secrets}}}}
	for _, tc := range []struct {
		addr string
		spec appspec.Spec
		want string
	}{
		{grpc.Listener.Addr().String(), appspec.Spec{Protocol: appspec.HTTP2}, "gRPC health check returned Unavailable: denied: (secret)"},
		{notHTTP, appspec.Spec{Health: appspec.Health{Path: "/"}}, "malformed HTTP status code"},
	} {
		c := New(Config{DialAddr: func(*fsm.State, fsm.Container) string { return tc.addr }}, nil, nil, nil, nil, nil)
		if err := c.probePort(t.Context(), v, fsm.Container{Service: "shop"}, tc.spec, time.Minute); err == nil || err.Error() != tc.want {
			t.Errorf("probe result = %q, want %q", err, tc.want)
		}
		c.prober.Close()
	}
}
