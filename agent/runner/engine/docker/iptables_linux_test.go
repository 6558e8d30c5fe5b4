package docker

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

func TestNeedsFirewallRules(t *testing.T) {
	for name, c := range map[string]struct {
		info, masquerade, bridge, subnet string
		stops, want, wantNftables        bool
	}{
		"default":          {want: true},
		"firewalld":        {info: `"FirewallBackend": {"Driver": "iptables+firewalld"}`, want: true},
		"nftables":         {info: `"FirewallBackend": {"Driver": "nftables"}`, want: true, wantNftables: true},
		"rootless":         {info: `"SecurityOptions": ["name=rootless"]`},
		"iptables=false":   {masquerade: "false"},
		"bridge elsewhere": {bridge: "absent0"},
		"another's bridge": {subnet: "192.0.2.0/24"},
		"restarting":       {stops: true},
	} {
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Api-Version", "1.51")
			if strings.HasSuffix(r.URL.Path, "/info") {
				fmt.Fprintf(w, "{%s}", c.info)
				return
			}
			fmt.Fprintf(w, `{"Options": {%q: %q, %q: %q}, "IPAM": {"Config": [{"Subnet": %q}]}}`,
				optionMasquerade, cmp.Or(c.masquerade, "true"), optionBridgeName, cmp.Or(c.bridge, "lo"),
				cmp.Or(c.subnet, "127.0.0.0/8"))
		})}
		go server.Serve(l)
		defer server.Close()
		d, err := New("unix://" + socket)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		if err := d.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		if c.stops {
			server.Close()
		}
		if got := d.NeedsFirewallRules(t.Context()); got != c.want {
			t.Errorf("%s: NeedsFirewallRules = %v, want %v", name, got, c.want)
		}
		if got := d.UsesNftables(); got != c.wantNftables {
			t.Errorf("%s: UsesNftables = %v, want %v", name, got, c.wantNftables)
		}
	}
}
