package proxy

import (
	"io"
	"net/http"
	"strings"
)

// This file translates an HTTP/2 request to HTTP/1.1. net/http has validated the fields, and
// checkHeaderLimits the method and the host.

// translateRequest sets b.req to the equivalent of in, and b.out to the header to send upstream.
func (b *requestBuffers) translateRequest(in *http.Request, peer *peerInfo) {
	r := &b.req
	r.reset()
	*r = request{
		header: r.header, method: in.Method, target: unsafeBytes(originForm(in)), host: unsafeBytes(in.Host),
		maxForwards: -1, http2: true,
	}
	r.minor = 1
	r.chunked = in.ContentLength < 0
	r.stripLen = encodedPrefixLen(r.target, b.state.stripLen)

	if in.ContentLength > 0 || in.Method == http.MethodPost || in.Method == http.MethodPut || in.Method == http.MethodPatch {
		r.length = in.ContentLength
	}
	if n, applies := maxForwards(in); applies {
		r.maxForwards = n
	}

	for name, values := range in.Header {
		id := classifyField(unsafeBytes(name))
		for _, v := range values {
			f := headerField{name: unsafeBytes(name), value: trimOWS(unsafeBytes(v)), id: id}
			r.fields = append(r.fields, f)
			r.trailers = r.trailers || (id == fieldTE && hasToken(f.value, "trailers"))
			if id == fieldRequestID && validRequestID(f.value) {
				r.id = f.value
			}
		}
	}

	var announced []string
	for name := range in.Trailer {
		if r.chunked && forwardsTrailer(name) {
			announced = append(announced, name)
		}
	}
	if announced != nil {
		r.Add("Trailer", strings.Join(announced, ","))
	}

	r.singleUse = b.state.needsOwnConn()
	b.out = r.append(b.out[:0], peer)
	r.trailers = true // every HTTP/2 client can receive them
}

// originForm returns a request's path and query, with the bytes that HTTP/1.1 forbids
// percent-encoded.
func originForm(in *http.Request) string {
	target := in.RequestURI
	if !strings.HasPrefix(target, "/") {
		target = in.URL.RequestURI()
	}
	if allInClass(unsafeBytes(target), isTarget) {
		return target
	}
	return string(escapeTarget(unsafeBytes(target)))
}

func forwardsTrailer(name string) bool {
	allowed, _ := trailerAllowed([]byte(name + ":"))
	return allowed && isProtocolToken(name)
}

// sendStream sends a body of unknown length as chunks, followed by its trailers.
func (p *bodyPump) sendStream(s *http2Stream) error {
	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)

	var out []byte
	for {
		p.clock.beginRead()
		n, err := s.Read(buf[:])
		p.clock.endRead(int64(n))

		if p.total += int64(n); p.maxBody > 0 && p.total > p.maxBody {
			return bodyTooLarge(p.maxBody)
		}

		if n > 0 {
			out = appendChunk(out[:0], buf[:n])
			if err := p.send(out, moreFollows); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return p.send(appendLastChunk(out[:0], s.in.Trailer), endOfBody)
		}
		if err != nil {
			if err := p.readError(err); err != nil {
				return err
			}
		}
	}
}

func appendLastChunk(b []byte, trailers http.Header) []byte {
	b = append(b, "0\r\n"...)
	for name, values := range trailers {
		for _, v := range values {
			if forwardsTrailer(name) {
				b = appendField(b, name, unsafeBytes(v))
			}
		}
	}
	return append(b, "\r\n"...)
}
