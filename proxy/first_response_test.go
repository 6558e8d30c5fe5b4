package proxy

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func firstResponseOf(p *Proxy) (waited, responded bool) {
	for _, c := range p.BuildResponses() {
		waited = waited || c.Waited
		responded = responded || c.Responded
	}
	return waited, responded
}

func TestWhatCountsForTheFirstResponse(t *testing.T) {
	const never = time.Hour

	for name, c := range map[string]struct {
		path, accept      string
		takes             time.Duration
		status            int
		unwatched         bool
		waited, responded bool
	}{
		"a quick page":             {path: "/", status: 200, responded: true},
		"a quick error":            {path: "/", status: 500, responded: true},
		"a long poll":              {path: "/", takes: 8 * time.Second, status: 200, waited: true, responded: true},
		"a page that hangs":        {path: "/", takes: never, status: 200, waited: true},
		"nginx times out":          {path: "/", takes: 8 * time.Second, status: 504, waited: true},
		"a static file":            {path: "/app.js", takes: time.Second, status: 200},
		"a stream without events":  {path: "/", accept: "text/event-stream", takes: never, status: 200},
		"a stream with its header": {path: "/", accept: "text/event-stream", status: 200, responded: true},
		"without the setting":      {path: "/", takes: time.Second, status: 200, unwatched: true},
	} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.service.CountBuilds = true
			s.service.WatchFirstResponse = !c.unwatched
			s.add(1, asynchronous, func(int, string) (time.Duration, int) { return c.takes, c.status })

			r := httptest.NewRequest(http.MethodGet, c.path, nil)
			r.Header.Set("Accept", c.accept)
			s.send(0, r)

			if waited, responded := firstResponseOf(s.nodes[0]); waited != c.waited || responded != c.responded {
				t.Errorf("%s: waited = %t and responded = %t, want %t and %t", name, waited, responded, c.waited, c.responded)
			}
		})
	}
}

func TestUploadAwaitsItsResponseFromItsLastByte(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		t.Parallel()
		respond := make(chan struct{})
		table := untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			select {
			case <-respond:
			case <-r.Context().Done():
			}
		}))
		table.Services[0].CountBuilds = true
		table.Services[0].WatchFirstResponse = true
		c := pp.start(t, Config{lateAfter: time.Millisecond}, table)
		p := c.proxy.Proxy

		body, rest := io.Pipe()
		c.sendInBackground(t, "/upload", body)
		io.WriteString(rest, "start")
		testutil.WaitFor(t, "the upload is in flight", func() bool { return c.firstRow().inFlight() == 1 })

		awaitSweep(t, p, time.Millisecond)
		if waited, _ := firstResponseOf(p); waited {
			t.Error("the build is blamed for a slow upload")
		}

		rest.Close()
		testutil.WaitFor(t, "the request waits", func() bool {
			waited, responded := firstResponseOf(p)
			return waited && !responded
		})

		close(respond)
		testutil.WaitFor(t, "the build has responded", func() bool {
			_, responded := firstResponseOf(p)
			return responded
		})
	})
}
