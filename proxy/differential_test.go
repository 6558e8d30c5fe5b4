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

// The own path is held against net/http in both directions. What one takes and the
// other refuses, or reads as something else, is on a closed list (known_test.go); a
// difference that is not fails the test that found it.

// comparison is what both made of the same bytes. An error is a refusal.
type comparison struct {
	in                      []byte
	nativeErr, referenceErr error
	native, reference       parsedMessage // where both took it
}

// parsedMessage is what was understood of a request, an answer or a body.
type parsedMessage struct {
	method, target, path, host, fields string
	expect                             bool // its body waits for a 100
	code                               int
	length                             int64 // -1: none is told
	chunked                            bool
	body                               string
	rest                               int // bytes behind the body
}

func (v *comparison) agree() bool {
	if v.nativeErr != nil || v.referenceErr != nil {
		return v.nativeErr != nil && v.referenceErr != nil
	}
	return v.native == v.reference
}

// requireExplained fails the test unless both agree, or the list says why they do not.
func (v *comparison) requireExplained(t *testing.T, kind differenceKind) {
	t.Helper()
	if v.agree() || v.isKnown(kind, knownDifferences) {
		return
	}
	t.Fatalf("%s %q\nown path: %+v, %v\nnet/http: %+v, %v\nno known difference explains that", kind, v.in, v.native, v.nativeErr, v.reference, v.referenceErr)
}

// isKnown says whether one of the list explains why one refused, or several of it together
// what both made of it.
func (v *comparison) isKnown(kind differenceKind, list []knownDifference) bool {
	ours, others := v.native, v.reference
	for i := range list {
		switch d := &list[i]; {
		case !d.appliesTo(kind):
		case d.matches != nil && d.matches(v):
			return true
		case d.normalize != nil:
			d.normalize(&ours, &others)
		}
	}
	return v.nativeErr == nil && v.referenceErr == nil && ours == others
}

// newCatchAllProxy is a proxy that has a service for every path, and is not run.
func newCatchAllProxy(reference bool) *Proxy {
	p := New(Config{Node: "n1", NetHTTP: reference, Hold: time.Millisecond}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(Table{Index: 1, Services: []Service{{Name: "acts", Routes: []string{"/"}, Mode: "leased", ExposeInternal: true}}})
	return p
}

// errIncompleteHeader says that the own path waits for more of a head.
var errIncompleteHeader = errors.New("the head is not whole")

// parseNative reads a request's head as the own path does.
func parseNative(p *Proxy, b []byte) (end int, what parsedMessage, err error) {
	if end, _, err = scanHeader(b, 0); err == nil && end == 0 {
		err = errIncompleteHeader
	}
	var r request
	if err == nil {
		err = r.parse(b[:end], false)
	}
	if err != nil {
		return 0, what, err
	}
	var t requestState
	if err := t.begin(p, "", r.method, unsafeString(r.host), r.path, time.Now(), nil); err != nil {
		return 0, what, err
	}
	length := max(r.length, 0)
	if r.chunked {
		length = -1
	}
	return end, parsedMessage{method: r.method, target: string(r.target), path: r.path, host: string(r.host), length: length, chunked: r.chunked, expect: r.expect && !r.hasNoBody()}, nil
}

// parseReference reads a request's head as net/http's server and the reference path do.
func parseReference(p *Proxy, b []byte) (what parsedMessage, err error) {
	err = errors.New("it never was a request")
	took := false
	l := newMemListener()
	s := &http.Server{MaxHeaderBytes: p.cfg.MaxHead, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if took {
			return
		}
		took = true
		x := &httpExchange{proxy: p}
		if err = x.admit(r); err == nil {
			expect := r.Header.Get("Expect") != "" && r.ContentLength != 0 && r.ProtoMinor == 1
			what = parsedMessage{method: r.Method, target: r.URL.RequestURI(), path: x.state.path, host: r.Host, length: r.ContentLength, chunked: len(r.TransferEncoding) > 0, expect: expect}
		}
	})}
	ended := make(chan struct{})
	go func() { defer close(ended); s.Serve(l) }()
	out, serr := l.serve(net.IPv4(127, 0, 0, 1), b)
	s.Close()
	<-ended
	if serr != nil {
		return what, serr
	}
	if !took {
		line, _, _ := bytes.Cut(out, []byte("\r\n"))
		err = fmt.Errorf("%w: %s", err, line)
	}
	return what, err
}

// compareRequest holds the readings of a request's head against each other.
func compareRequest(p *Proxy, b []byte) *comparison {
	end, what, err := parseNative(p, b)
	v := &comparison{in: b, nativeErr: err, native: what}
	if err == nil {
		v.in = b[:end]
	}
	v.reference, v.referenceErr = parseReference(p, v.in)
	return v
}

// compareResponse holds the readings of an answer's head to a GET against each other.
func compareResponse(b []byte) *comparison {
	v := &comparison{in: b}
	var end int
	var a response
	if end, _, v.nativeErr = scanHeader(b, 0); v.nativeErr == nil && end == 0 {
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

// compareChunks holds the readings of a chunked body and its trailers against each
// other, and where each finds its end.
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
		behind, err := io.ReadAll(r)
		v.reference, v.referenceErr = parsedMessage{body: string(body), rest: len(behind)}, err
	}
	return v
}

var untrustedPeer = peerInfo{ip: "192.0.2.1", forwarded: forwardedFor(netip.MustParseAddr("192.0.2.1")), scheme: "http"}

// TestKnownDifferencesReproduce: each of the list shows in its example, and what refuses is
// the side that the list names.
func TestKnownDifferencesReproduce(t *testing.T) {
	p, stream := newCatchAllProxy(false), newProxyPair(t)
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
				vs := stream.compare(t, []byte(d.example))
				if len(vs) != 1 {
					t.Fatalf("%q shows %d differences", d.example, len(vs))
				}
				v = vs[0]
			}
			if v.agree() || !v.isKnown(d.kind, []knownDifference{d}) {
				t.Fatalf("%q is no example of it: %+v", d.example, v)
			}
			if got := v.stricter(); got != d.stricter {
				t.Errorf("%q: refused by %q, the list says %q (%v, %v)", d.example, got, d.stricter, v.nativeErr, v.referenceErr)
			}
		})
	}
}

func (v *comparison) stricter() stricterSide {
	switch {
	case v.nativeErr != nil:
		return nativeRejects
	case v.referenceErr != nil:
		return netHTTPRejects
	}
	return bothAccept
}
