package api

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/docker/go-units"
)

// slowRequests says what a node does during the requests that can take long in a healthy cluster.
var slowRequests = map[string]string{
	"POST /v1/init":                         "creating the cluster",
	"POST /v1/join":                         "joining the cluster",
	"POST /v1/leave":                        "leaving the cluster",
	"POST /v1/recover":                      "recovering the cluster",
	"GET /v1/snapshot":                      "making the snapshot",
	"POST /v1/plan":                         "looking up the image and planning the changes",
	"POST /v1/check":                        "checking the specs",
	"PUT /v1/bundles/{digest}":              "receiving the mounted files",
	"POST /v1/bundles/{digest}":             "copying the mounted files to the other nodes",
	"POST /v1/images":                       "loading the image",
	"POST /v1/images/prune":                 "removing the unused images",
	"POST /v1/registries":                   "logging in to the registry",
	"GET /v1/services/{name}/written-files": "looking for files that the containers have written",
	"POST /v1/services/{name}/restart":      "checking whether the image's tag has moved",
	"GET /v1/volumes":                       "measuring the volumes",
	"POST /v1/volumes/{key}/import":         "importing the volume",
	"POST /v1/volumes/{key}/restore":        "looking for the backup",
	"GET /v1/volumes/{key}/backups":         "listing the backups in the repository",
	"GET /v1/backup":                        "reading the status of the backup repository",
	"POST /v1/backup/init":                  "opening the backup repository",
	"GET /v1/logs/search":                   "searching the logs",
	"POST /v1/notify/{name}/test":           "sending the test message",
}

var slowRequestMux = muxOf(slowRequests)

// muxOf returns a mux that finds the key of a request in a table of routes.
func muxOf[T any](routes map[string]T) *http.ServeMux {
	mux := http.NewServeMux()
	for pattern := range routes {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	return mux
}

// Mute keeps OnWait from describing requests until resume is called, because the caller reports its own progress.
func (s *Sequence) Mute() (resume func()) {
	if s == nil {
		return func() {}
	}
	s.muted.Add(1)
	return func() { s.muted.Add(-1) }
}

// requestWait is a request that has no response yet.
type requestWait struct {
	client  *Client
	work    string // from slowRequests
	sent    atomic.Int64
	attempt atomic.Value // the outcome of the last one
}

// watch passes a request to OnWait, and makes its body count what is sent.
func (s *Sequence) watch(c *Client, r *http.Request) (w *requestWait, done func()) {
	w = &requestWait{client: c}
	if s.OnWait == nil || r.URL.Query().Get("follow") == "1" { // such a stream may have nothing to send
		return w, func() {}
	}

	_, pattern := slowRequestMux.Handler(r)
	w.work = slowRequests[pattern]
	if r.Body != nil && r.Body != http.NoBody && r.GetBody == nil {
		r.Body = countedBody{r.Body, &w.sent}
	}

	stop := s.OnWait(func() string {
		s.described.CompareAndSwap(nil, w)
		if s.muted.Load() > 0 || s.described.Load() != w {
			return ""
		}
		return w.describe()
	})
	return w, func() {
		stop()
		s.described.CompareAndSwap(w, nil)
	}
}

func (w *requestWait) describe() string {
	node := "the node at " + w.client.currentNode().name
	switch w.attempt.Load() {
	case catchingUp:
		return node + " is catching up with the cluster"
	case leaderless, unconfirmed:
		return "the cluster has no leader"
	case notConnected, dropped:
		return node + " cannot be reached"
	}

	if w.work == "" {
		return node + " has not responded yet"
	}
	if sent := w.sent.Load(); sent > 0 {
		return fmt.Sprintf("the node is %s, %s sent", w.work, units.BytesSize(float64(sent)))
	}
	return "the node is " + w.work
}

type countedBody struct {
	io.ReadCloser
	count *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.count.Add(int64(n))
	return n, err
}
