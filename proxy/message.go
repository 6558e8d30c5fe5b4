package proxy

import (
	"unsafe"

	"orch/proxy/http1"
)

// request is a parsed request header, with what the proxy has decided about it.
type request struct {
	http1.Request
	idBuf       [requestIDLen]byte // for a generated ID
	stripLen    int                // bytes of the target to strip before forwarding
	singleUse   bool               // the connection to the row carries no further request
	asksToClose bool               // the row is told so
	http2       bool               // its client uses HTTP/2
}

// parse parses a complete request header. secure is true if it arrived over TLS.
func (r *request) parse(b []byte, secure bool) error {
	r.stripLen = 0
	r.singleUse, r.asksToClose, r.http2 = false, false, false
	return r.Request.Parse(b, secure)
}

// checkMaxForwards returns the response to a request that must not be forwarded further, or nil.
func checkMaxForwards(method string, forwards int64) error {
	switch {
	case forwards != 0:
		return nil
	case method == "TRACE":
		return errTrace
	}
	return errFinalRecipient
}

// acceptsTrailers reports whether the client can receive trailers.
func (r *request) acceptsTrailers() bool { return r.http2 || (r.Trailers && r.Minor == 1) }

// wantsUpgrade reports whether the request asks for a protocol upgrade that may be forwarded.
func (r *request) wantsUpgrade() bool {
	return r.ConnUpgrade && r.Minor == 1 && r.HasNoBody() && upgradeAllowed(r.Method, unsafeString(r.Protocol))
}

// response is a parsed response header, with what the proxy has decided about it.
type response struct {
	http1.Response
	compressed bool // the proxy compresses the body, so its length does not apply to the client
}

// parse parses a complete response header.
func (re *response) parse(b []byte) error {
	re.compressed = false
	return re.Response.Parse(b)
}

// unsafeString returns b as a string without copying. It is valid only until b is modified.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// unsafeBytes returns s as a slice without copying. It must not be modified.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
