package proxy

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/url"
	"testing"

	"golang.org/x/net/http/httpguts"
)

// FuzzHTTP2Translation checks that whatever net/http's server and admit accept becomes exactly one
// HTTP/1.1 request with the same method, host, path and length.
func FuzzHTTP2Translation(f *testing.F) {
	f.Add("GET", "h", "/", "accept", "*/*", int8(0))
	f.Add("GET", "h", "/a b HTTP/1.1", "x-forwarded-for", "198.51.100.1", int8(0))
	f.Add("GET / HTTP/1.1", "h", "/é?ü#x", "host", "other", int8(0))
	f.Add("GET", "h", "http://other/x", "content-length", "7", int8(0))
	f.Add("POST", "h", "/", "transfer-encoding", "chunked", int8(5))
	f.Add("POST", "h", "//x", "content-length", "7", int8(-1))
	f.Add("OPTIONS", "h", "*", "max-forwards", "3", int8(0))
	p := newCatchAllProxy(false)
	f.Fuzz(func(t *testing.T, method, host, path, name, value string, length int8) {
		u, err := url.ParseRequestURI(path)
		if err != nil || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return // net/http resets the stream
		}
		fields := http.Header{http.CanonicalHeaderKey(name): {value}}
		in := &http.Request{
			Method: method, Host: host, URL: u, RequestURI: path, ProtoMajor: 2, TLS: &tls.ConnectionState{},
			Header: fields, Trailer: fields, ContentLength: int64(max(length, -1)),
		}
		e := httpExchange{proxy: p, in: in, peer: untrustedPeer}
		if e.admit(in) != nil {
			return
		}
		bufs := newRequestBuffers(&p.limits)
		bufs.state = e.state
		bufs.translateRequest(in, &e.peer)
		out := append(bufs.out, make([]byte, max(length, 0))...)
		if length < 0 {
			out = appendLastChunk(out, in.Trailer)
		}
		wire := bufio.NewReaderSize(bytes.NewReader(out), len(out))
		got, err := http.ReadRequest(wire)
		if err == nil {
			_, err = io.Copy(io.Discard, got.Body)
		}
		if err != nil || wire.Buffered() > 0 {
			t.Fatalf("%q is not one request: %v, %d bytes left", out, err, wire.Buffered())
		}
		if got.Method != method || got.Host != host || u.Path != "" && got.URL.Path != u.Path || got.ContentLength != in.ContentLength {
			t.Fatalf("%q is read as %s %s %s with length %d", out, got.Method, got.Host, got.URL.Path, got.ContentLength)
		}
		if client := got.Header.Values("X-Forwarded-For"); len(client) != 1 || client[0] != untrustedPeer.ip {
			t.Fatalf("%q names the client %q", out, client)
		}
	})
}
