package proxy

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"
)

// These tests compare the native path with net/http in both directions. Input that one accepts and
// the other rejects or parses differently must be listed in known_differences_test.go. Any other
// difference fails the test that found it.

// comparison holds the results of both parsers for the same input. An error means rejection.
type comparison struct {
	in                      []byte
	nativeErr, referenceErr error
	native, reference       parsedMessage // valid if both accepted the input
}

// parsedMessage is what a parser understood of a request, response or body.
type parsedMessage struct {
	method, target, path, host, fields string
	expect                             bool // the body waits for 100 Continue
	code                               int
	length                             int64 // -1 if not declared
	chunked                            bool
	body                               string
	rest                               int // bytes after the body
}

func (c *comparison) agree() bool {
	if c.nativeErr != nil || c.referenceErr != nil {
		return c.nativeErr != nil && c.referenceErr != nil
	}
	return c.native == c.reference
}

// requireExplained fails the test unless both parsers agree or the difference is known.
func (c *comparison) requireExplained(t *testing.T, kind differenceKind) {
	t.Helper()
	if c.agree() || c.isKnown(kind, knownDifferences) {
		return
	}
	t.Fatalf("%s %q\nnative: %+v, %v\nnet/http: %+v, %v\nno known difference explains that",
		kind, c.in, c.native, c.nativeErr, c.reference, c.referenceErr)
}

// isKnown reports whether one entry of list explains a rejection, or several together explain the
// different results.
func (c *comparison) isKnown(kind differenceKind, list []knownDifference) bool {
	native, reference := c.native, c.reference
	for i := range list {
		switch d := &list[i]; {
		case !d.appliesTo(kind):
		case d.matches != nil && d.matches(c):
			return true
		case d.normalize != nil:
			d.normalize(&native, &reference)
		}
	}
	return c.nativeErr == nil && c.referenceErr == nil && native == reference
}

// newCatchAllProxy returns a proxy that routes every path to one service. It is not started.
func newCatchAllProxy(reference bool) *Proxy {
	p := New(Config{Node: "n1", NetHTTP: reference, Hold: time.Millisecond}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(Table{Index: 1, Services: []Service{{Name: "acts", Routes: []string{"/"}, Mode: "leased", ExposeInternal: true}}})
	return p
}

// errIncompleteHeader means that the native path would wait for more input.
var errIncompleteHeader = errors.New("the header is incomplete")

// parseNative parses a request header as the native path does.
func parseNative(p *Proxy, b []byte) (end int, msg parsedMessage, err error) {
	if end, _, err = scanHeader(b, 0); err == nil && end == 0 {
		err = errIncompleteHeader
	}
	var r request
	if err == nil {
		err = r.parse(b[:end], false)
	}
	if err != nil {
		return 0, msg, err
	}
	var t requestState
	if err := t.begin(p, "", r.method, unsafeString(r.host), r.path, time.Now(), nil); err != nil {
		return 0, msg, err
	}
	length := max(r.length, 0)
	if r.chunked {
		length = -1
	}
	return end, parsedMessage{
		method: r.method, target: string(r.target), path: r.path, host: string(r.host), length: length,
		chunked: r.chunked, expect: r.expect && !r.hasNoBody(),
	}, nil
}

// parseReference parses a request header as the net/http path does.
func parseReference(p *Proxy, b []byte) (msg parsedMessage, err error) {
	err = errors.New("the handler was not called")
	called := false
	l := newMemListener()
	s := &http.Server{MaxHeaderBytes: p.cfg.MaxHeaderBytes, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if called {
			return
		}
		called = true
		x := &httpExchange{proxy: p}
		if err = x.admit(r); err == nil {
			expect := r.Header.Get("Expect") != "" && r.ContentLength != 0 && r.ProtoMinor == 1
			msg = parsedMessage{
				method: r.Method, target: r.URL.RequestURI(), path: x.state.path, host: r.Host, length: r.ContentLength,
				chunked: len(r.TransferEncoding) > 0, expect: expect,
			}
		}
	})}
	ended := make(chan struct{})
	go func() { defer close(ended); s.Serve(l) }()
	out, serr := l.serve(net.IPv4(127, 0, 0, 1), b)
	s.Close()
	<-ended
	if serr != nil {
		return msg, serr
	}
	if !called {
		line, _, _ := bytes.Cut(out, []byte("\r\n"))
		err = fmt.Errorf("%w: %s", err, line)
	}
	return msg, err
}

// compareRequest compares both parsers on a request header.
func compareRequest(p *Proxy, b []byte) *comparison {
	end, msg, err := parseNative(p, b)
	v := &comparison{in: b, nativeErr: err, native: msg}
	if err == nil {
		v.in = b[:end]
	}
	v.reference, v.referenceErr = parseReference(p, v.in)
	return v
}

// compareResponse compares both parsers on the header of a response to GET.
func compareResponse(b []byte) *comparison {
	v := &comparison{in: b}
	var end int
	var a response
	if end, _ = scanResponseHeader(b, 0); end == 0 {
		v.nativeErr = errIncompleteHeader
	}
	if v.nativeErr == nil {
		v.in = b[:end]
		v.nativeErr = a.parse(v.in)
	}
	if v.nativeErr == nil {
		v.native = parsedMessage{code: a.code, length: a.length, chunked: a.chunked}
		if a.hasNoBody(http.MethodGet) {
			v.native = parsedMessage{code: a.code}
		}
	}
	got, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(v.in)), &http.Request{Method: http.MethodGet})
	if v.referenceErr = err; err == nil {
		v.reference = parsedMessage{code: got.StatusCode, length: got.ContentLength, chunked: len(got.TransferEncoding) > 0}
		if got.Body == http.NoBody {
			v.reference = parsedMessage{code: got.StatusCode}
		}
	}
	return v
}

// compareChunks compares both parsers on a chunked body and its trailers, including where it ends.
func compareChunks(b []byte) *comparison {
	v := &comparison{in: b}
	body, _, rest, err := decodeAll(b, len(b))
	if v.nativeErr = err; err == nil {
		v.native = parsedMessage{body: string(body), rest: rest}
	}
	r := bufio.NewReader(io.MultiReader(bytes.NewReader([]byte("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n")), bytes.NewReader(b)))
	req, err := http.ReadRequest(r)
	if err == nil {
		body, err = io.ReadAll(req.Body)
	}
	if v.referenceErr = err; err == nil {
		rest, err := io.ReadAll(r)
		v.reference, v.referenceErr = parsedMessage{body: string(body), rest: len(rest)}, err
	}
	return v
}

var untrustedPeer = peerInfo{ip: "192.0.2.1", forwarded: forwardedFor(netip.MustParseAddr("192.0.2.1")), scheme: "http"}

// TestKnownDifferencesReproduce checks that each example shows its difference, and that the listed
// side is the one that rejects.
func TestKnownDifferencesReproduce(t *testing.T) {
	p, pair := newCatchAllProxy(false), newProxyPair(t)
	seen := map[string]bool{}
	for _, d := range knownDifferences {
		t.Run(d.name, func(t *testing.T) {
			if seen[d.name] {
				t.Error("listed twice")
			}
			seen[d.name] = true
			var v *comparison
			switch d.kind {
			case kindRequest:
				v = compareRequest(p, []byte(d.example))
			case kindResponse:
				v = compareResponse([]byte(d.example))
			case kindChunkedBody:
				v = compareChunks([]byte(d.example))
			case kindExchange:
				vs := pair.compare(t, []byte(d.example))
				if len(vs) != 1 {
					t.Fatalf("%q shows %d differences, want 1", d.example, len(vs))
				}
				v = vs[0]
			}
			if v.agree() || !v.isKnown(d.kind, []knownDifference{d}) {
				t.Fatalf("%q does not show this difference: %+v", d.example, v)
			}
			if got := v.stricter(); got != d.stricter {
				t.Errorf("%q: got %q, want %q (%v, %v)", d.example, got, d.stricter, v.nativeErr, v.referenceErr)
			}
		})
	}
}

func (c *comparison) stricter() stricterSide {
	switch {
	case c.nativeErr != nil:
		return nativeRejects
	case c.referenceErr != nil:
		return netHTTPRejects
	}
	return bothAccept
}
