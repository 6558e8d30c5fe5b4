package docker

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestCanceledCreateNetworkWaitsForTheEngine(t *testing.T) {
	testutil.SlowTier(t)
	direct := newTestDocker(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return direct.api().Dialer()(ctx) }
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker"
			if strings.HasSuffix(r.In.URL.Path, "/networks/create") {
				cancel()
			}
		},
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial},
	})
	defer server.Close()
	d, err := New("tcp://" + server.Listener.Addr().String())
	mustAll(t, err)
	defer d.Close()

	subnet := testutil.ReserveSubnet()
	n := Network{Name: "orch-test-" + subnet, Bridge: "t" + subnet, Subnet: netip.MustParsePrefix(subnet + ".0/24")}
	defer func() { mustAll(t, direct.RemoveNetwork(t.Context(), n.Name)) }()
	if created, err := d.CreateNetwork(ctx, n); err != nil || created.ID == "" {
		t.Errorf("CreateNetwork = %+v, %v, want the network that the engine has created", created, err)
	}
}

// A node stores the network of each isolated project in its data directory.
func TestNetworkKeepsItsReleasedFormat(t *testing.T) {
	const want = `{"ID":"1","Name":"orch-shop","Bridge":"br1","Subnet":"10.1.0.0/24","Labels":{"a":"b"}}`
	got, err := json.Marshal(Network{
		ID: "1", Name: "orch-shop", Bridge: "br1", Subnet: netip.MustParsePrefix("10.1.0.0/24"),
		Labels: map[string]string{"a": "b"}, NoMasquerade: true,
	})
	if err != nil || string(got) != want {
		t.Errorf("network = %s, %v; want %s", got, err, want)
	}
}
