package proxy

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/prometheus/client_golang/prometheus"

	"orch/scripts/testkit/testutil"
)

// SetTable ignores a table in which only a field that sameService lacks has changed.
func TestSameServiceComparesEveryField(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Service]()) {
		var changed Service
		setNonZero(reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index))
		if sameService(Service{}, changed) {
			t.Errorf("sameService ignores %s", field.Name)
		}
	}
}

func setNonZero(v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.IPv6Loopback()))
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	default:
		setNonZero(v.Field(0))
	}
}

func TestRemovedServiceLeavesTheMetricsAfterItsLastRequest(t *testing.T) {
	entered, release, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	row := startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/held" {
			close(entered)
			<-release
		}
	})
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{Registry: registry}, actsTable(1, row))
	go func() {
		defer close(ended)
		if resp, err := testClient(t).Get(p.url + "/held"); err == nil {
			resp.Body.Close()
		}
	}()
	await(t, entered, "the request")

	// The same row comes back while its request runs, and must still be counted.
	p.SetTable(Table{Index: 2})
	p.forgetRemoved()
	p.SetTable(actsTable(3, row))
	doRequest(t, "GET", p.url+"/", "")
	awaitMetrics(t, registry, `orch_proxy_requests_total{code="200",number="1",service="acts"} 1`)

	p.SetTable(Table{Index: 4})
	close(release)
	<-ended
	testutil.WaitFor(t, "the service has no series", func() bool {
		return !strings.Contains(scrapeMetrics(t, registry), `service="acts"`)
	})
}

func TestResponsesOfARecreatedServiceCountFromZero(t *testing.T) {
	p := New(Config{}, blockedTurns{}, nil)
	read := p.ResponseReader()
	for range 3 {
		p.statsOf("web", 1).outcomes.add(requestOutcome{failed: true})
		p.statsOf("web", 1).record(500, 0)
	}
	read()
	removed := weak.Make(p.statsOf("web", 1))
	if got := p.forgetRemoved(); got != 3 {
		t.Errorf("forgot %d responses, want 3, which the retry budget must not see as a decrease", got)
	}
	p.statsOf("web", 1).outcomes.add(requestOutcome{})
	if got := read(); len(got) != 1 || got[0].Latency[0] != 1 || got[0].Errors != 0 {
		t.Errorf("responses = %v, want one without an error", got)
	}
	if runtime.GC(); removed.Value() != nil {
		t.Error("the counters of the removed service are still in memory")
	}
	runtime.KeepAlive(read)
}

func TestClosedListenerIsForgotten(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, Table{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed := weak.Make(l.(*net.TCPListener))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := p.AddListener(ctx, ServiceListener{Listener: l, Service: "web"}); err != nil {
		t.Fatal(err)
	}
	l.Close()
	testutil.WaitFor(t, "the listener is collected", func() bool {
		runtime.GC()
		return closed.Value() == nil
	})
}
