package proxy

import (
	"net"
	"net/http"
	"net/netip"
	"testing"
)

func TestRedirectKeepsPublishedPort(t *testing.T) {
	table := untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.Header.Get("To"))
		w.WriteHeader(http.StatusFound)
	}))
	table.Services[0].Routes = nil
	table.Services = append(table.Services, Service{Name: "login", Routes: []string{"/login"}})
	redirect := func(cfg Config, to string) string {
		addr := addListener(t, startWithConfig(t, cfg, table), "127.0.0.1:0", func(l net.Listener) net.Listener {
			return ServiceListener{Listener: l, Service: "acts"}
		})
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+addr+"/start", nil)
		req.Host, req.Close = "wiki.test:8080", true
		req.Header.Set("To", to)
		resp, err := testClient(t).Transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.Header.Get("Location")
	}

	const lost = "http://wiki.test/Main?a=b"
	if got, want := redirect(Config{}, lost), "http://wiki.test:8080/Main?a=b"; got != want {
		t.Errorf("Location = %s, want %s", got, want)
	}

	for _, kept := range []string{
		"http://wiki.test/login", "http://wiki.test/start", "https://wiki.test/Main", "http://wiki.test:81/Main",
		"http://wiki.test.example/Main", "/Main",
	} {
		if got := redirect(Config{}, kept); got != kept {
			t.Errorf("Location = %s, want %s unchanged", got, kept)
		}
	}

	behindProxy := Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}
	if got := redirect(behindProxy, lost); got != lost {
		t.Errorf("behind a proxy: Location = %s, want %s unchanged", got, lost)
	}
}
