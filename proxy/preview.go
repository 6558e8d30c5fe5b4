package proxy

import (
	"html"
	"net/http"
	"time"

	"orch/proxy/http1"
)

// Preview is set for the services of a preview, which sleeps while no client uses it.
type Preview struct {
	Project string `json:"Project"`
	// Asleep saves the work that a service without requests would otherwise cause.
	Asleep bool `json:"Asleep,omitzero"`
	// NoRoom says why the service gets no container. Requests then fail at once, with this reason.
	NoRoom string `json:"NoRoom,omitzero"`
}

// browserWakeWait is how long a browser waits for a preview before it gets a page that reloads.
const browserWakeWait = 3 * time.Second

var errWaking = &localResponse{status: http.StatusServiceUnavailable, message: "the preview is starting; try again in a moment",
	customPage: renderErrorPage("Starting this preview", "The page will reload automatically when it’s ready.", iconClock, autoRefresh)}

var errNoPreviewRoute = &localResponse{
	status: errNoService.status, message: errNoService.message, reason: errNoService.reason,
	fields: "X-Robots-Tag: noindex\r\n",
}

var errNoCrawling = &localResponse{status: http.StatusOK, text: "User-agent: *\nDisallow: /\n"}

func (r *routingTable) isPreviewHost(host string) bool {
	var buf [maxHostLen]byte
	routes := r.hosts[string(appendNormalizedHost(buf[:0], host))]
	return len(routes) > 0 && routes[0].service.Preview.Project != ""
}

// usePreview counts an admitted request from outside as a use, until recordRequest. A crawler's request
// for robots.txt does not count, so the proxy responds to it while no container can.
func (rs *requestState) usePreview(h *http1.Header) error {
	if rs.path == "/robots.txt" && (rs.method == http.MethodGet || rs.method == http.MethodHead) {
		if len(rs.service.rows) == 0 {
			return errNoCrawling
		}
		return nil
	}
	if use := rs.proxy.cfg.UsePreview; use != nil {
		rs.endUse = use(rs.service.Preview.Project)
	}
	rs.mayReload = acceptsHTML(rs.method, h.Get("Accept"))
	return nil
}

// checkPreviewWait returns the response for a request that should not wait for a preview any longer, or nil.
func (rs *requestState) checkPreviewWait() error {
	switch reason := rs.service.Preview.NoRoom; {
	case reason != "":
		reason = "the preview cannot start: " + reason
		return &localResponse{status: http.StatusServiceUnavailable, message: reason,
			customPage: renderErrorPage("No room for this preview", html.EscapeString(reason), iconClock, autoRefresh)}
	case rs.mayReload && !rs.plannedSince.IsZero() && time.Since(rs.plannedSince) >= browserWakeWait:
		return errWaking
	}
	return nil
}
