package proxy

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"orch/proxy/http1"
)

// Frameworks put a hash into the names of their static files, so during an update each build lacks the assets
// of the other build's pages. Such a request is tried on the other build.
// The first response stays unread meanwhile, so that the client can still get it.

// maxAssetWait limits the wait for the other build's response header, including the time to connect.
const maxAssetWait = 2 * time.Second

type assetKind int

const (
	notAnAsset assetKind = iota
	scriptOrStyle
	otherAsset // HTML can be the right response, as for a wiki's page about a picture
)

// These leave out extensions that are also common in APIs and pages, such as .json and .html.
var (
	scriptOrStyleExtensions = []string{".js", ".mjs", ".css", ".wasm"}
	otherAssetExtensions    = []string{
		".png", ".jpg", ".jpeg", ".gif", ".svg", ".webp", ".avif", ".ico",
		".woff", ".woff2", ".ttf", ".otf", ".eot",
		".mp3", ".mp4", ".ogg", ".wav", ".webm", ".map", ".webmanifest",
	}
)

// assetKindOf runs for every request, so it must not allocate.
func assetKindOf(requestPath string) assetKind {
	extension := path.Ext(requestPath)
	matches := func(known string) bool { return http1.EqualFold(extension, known) }

	switch {
	case extension == "":
		return notAnAsset
	case slices.ContainsFunc(scriptOrStyleExtensions, matches):
		return scriptOrStyle
	case slices.ContainsFunc(otherAssetExtensions, matches):
		return otherAsset
	}
	return notAnAsset
}

// isStaticFile judges by the method and the extension, so a page that is named like a file counts as one.
func (rs *requestState) isStaticFile() bool {
	return isSafeMethod(rs.method) && assetKindOf(rs.path) != notAnAsset
}

// lacksAsset reports whether a response shows that its build does not have a static file.
// The server of a single-page application responds to every unknown path with its page.
func lacksAsset(requestPath string, code int, h *http1.Header) bool {
	kind := assetKindOf(requestPath)
	if code == http.StatusNotFound {
		return kind != notAnAsset
	}
	return code == http.StatusOK && kind == scriptOrStyle && isHTML(h)
}

// hasAsset reports whether the other build's response should replace the first.
func hasAsset(code int, h *http1.Header) bool {
	switch code {
	case http.StatusOK, http.StatusPartialContent:
		return !isHTML(h)
	case http.StatusNotModified:
		return true
	}
	return false
}

func isHTML(h *http1.Header) bool {
	mediaType, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "text/html")
}

func hasMixedBuilds(rows []*upstream) bool {
	return slices.ContainsFunc(rows, func(u *upstream) bool { return u.Build != rows[0].Build })
}

func (s *service) hasOtherBuild(build uint64) bool {
	return s.mixedBuilds || (len(s.rows) > 0 && s.rows[0].Build != build)
}

// assetRetry is an attempt on another build. It holds a slot on row until accept or abandon is called.
// Only the response that the client gets is counted, and a failed retry is not held against row.
type assetRetry struct {
	state    *requestState
	row      *upstream
	began    time.Time
	deadline time.Time
}

// beginAssetRetry is called with the claimed row's response to a request without a body.
// It returns nil if the client should get that response at once.
func (rs *requestState) beginAssetRetry(code int, h *http1.Header) *assetRetry {
	s := rs.latestService() // the page may come from a node that learned of the new build earlier
	if s == nil || !s.hasOtherBuild(rs.upstream.Build) {
		return nil
	}
	if rs.retriedAsset || !isSafeMethod(rs.method) || !lacksAsset(rs.path, code, h) {
		return nil
	}

	row := rs.claimOtherBuild(s)
	if row == nil {
		return nil
	}
	rs.retriedAsset = true
	rs.proxy.metrics.retries.Add(1)

	now := time.Now()
	deadline := now.Add(maxAssetWait)
	if !rs.responseDeadline.IsZero() && rs.responseDeadline.Before(deadline) {
		deadline = rs.responseDeadline
	}

	return &assetRetry{state: rs, row: row, began: now, deadline: deadline}
}

// latestService returns the request's service in the latest table, or nil if it has been removed.
func (rs *requestState) latestService() *service {
	if r := rs.proxy.routing.Load(); r != rs.routing {
		return r.services[rs.service.Name]
	}
	return rs.service
}

// claimOtherBuild does not wait for a full row, because the request holds a slot for which others may be waiting.
func (rs *requestState) claimOtherBuild(s *service) *upstream {
	first := rs.upstream
	isSameBuild := func(u *upstream) bool { return u.Build == first.Build }
	withTurns := s.rowsWithTurns()

	for _, rows := range [...][]*upstream{withTurns, s.rows[len(withTurns):]} {
		candidates := slices.DeleteFunc(slices.Clone(rows), isSameBuild)
		if u, _ := claimNext(candidates, first.assetTurn.Add(1), rs.tried, "", unlimited); u != nil {
			return u
		}
	}

	return nil
}

// accept moves the request to the row that has the file.
func (a *assetRetry) accept() {
	rs := a.state
	const failed = false
	rs.recordAttempt(rs.upstream, failed) // this may have been the first row's trial request
	rs.releaseUpstream()

	rs.upstream = a.row
	rs.tried = append(rs.tried, a.row)
	if !rs.attemptStart.IsZero() {
		rs.attemptStart = a.began
	}
}

// abandon leaves the request on its first row, whose build is not charged for the wait.
func (a *assetRetry) abandon() {
	rs := a.state
	a.row.release()
	rs.service.queue.wakeFirst()

	if !rs.attemptStart.IsZero() {
		rs.attemptStart = rs.attemptStart.Add(time.Since(a.began))
	}
}

// retryMissingAsset replaces the parsed response from first if it lacks a static file that another build has.
// It returns the connection of the response that the client should get.
func (c *clientConn) retryMissingAsset(first *upstreamConn) *upstreamConn {
	bufs := c.bufs
	if !bufs.req.HasNoBody() {
		return first
	}

	retry := bufs.state.beginAssetRetry(bufs.resp.Code, &bufs.resp.Header)
	if retry == nil {
		return first
	}

	c.setTimeout(0) // its expiry would also interrupt the first response
	unused := &requestBuffers{respIn: make([]byte, responseBufferSize)}
	bufs.swapResponse(unused)

	second, err := c.requestAsset(retry)
	if err == nil && hasAsset(bufs.resp.Code, &bufs.resp.Header) {
		if c.attachUpstream(second) {
			c.dropResponse(first, unused)
		} else {
			first.Close() // it has been interrupted
		}
		retry.accept()
		return second
	}

	bufs.swapResponse(unused)
	if err == nil {
		c.dropResponse(second, unused)
	}
	retry.abandon()
	return first
}

// swapResponse exchanges the parsed response headers, and the input that they point into.
func (b *requestBuffers) swapResponse(other *requestBuffers) {
	b.resp, other.resp = other.resp, b.resp
	b.respIn, other.respIn = other.respIn, b.respIn
	b.respR, other.respR = other.respR, b.respR
	b.respW, other.respW = other.respW, b.respW
}

// dropResponse ends a response that the client does not get. It keeps rc only if bufs has the whole body.
func (c *clientConn) dropResponse(rc *upstreamConn, bufs *requestBuffers) {
	resp := &bufs.resp
	if resp.BodyLength(c.bufs.req.Method) != int64(bufs.respW-bufs.respR) {
		rc.Close()
		return
	}
	c.keepOrClose(rc, resp)
}

// requestAsset sends the request to the retry's row, and parses its response header.
func (c *clientConn) requestAsset(retry *assetRetry) (*upstreamConn, error) {
	ctx, cancel := context.WithDeadline(c.ctx, retry.deadline)
	defer cancel()

	if rc := c.prepareAttempt(retry.row); rc != nil {
		err := c.requestAssetOn(ctx, rc)
		mayBeStale := c.bufs.respW == 0 && ctx.Err() == nil
		if err == nil || !mayBeStale {
			return rc, err
		}
	}

	rc, err := c.proxy.openUpstream(ctx, retry.row)
	if err != nil {
		return nil, err
	}

	return rc, c.requestAssetOn(ctx, rc)
}

// requestAssetOn is requestAsset on one connection, which it closes after an error.
func (c *clientConn) requestAssetOn(ctx context.Context, rc *upstreamConn) error {
	rc.singleUse = rc.singleUse || c.bufs.req.singleUse
	stop := context.AfterFunc(ctx, func() { rc.SetDeadline(longAgo) }) // fails only on a closed connection
	err := c.exchangeHeaders(rc)
	if !stop() {
		err = ctx.Err()
	}

	if err != nil {
		rc.Close()
	}
	return err
}

// exchangeHeaders sends the request and parses the final response header, without writing to the client.
func (c *clientConn) exchangeHeaders(rc *upstreamConn) (err error) {
	bufs := c.bufs
	bufs.respW, err = rc.roundTrip(bufs.out, bufs.respIn)
	if err != nil {
		return err
	}

	for {
		if err := c.readResponseHeader(rc); err != nil {
			return err
		}
		if bufs.resp.Code == http.StatusSwitchingProtocols {
			return errResponseUpgrade
		}
		if bufs.resp.Code >= http.StatusOK {
			c.dropExcess(rc)
			return nil
		}
	}
}
