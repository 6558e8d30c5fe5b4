package proxy

import (
	"bytes"
	"errors"
	"net/http"
	"strings"

	"orch/proxy/http1"
)

// This file is the frontEnd of an HTTP/2 client. It starts from the HTTP/1.1 form of each header, so that one
// function decides which fields clients get.

func (s *http2Stream) writeInterim() error { return s.writeRowHeader() }

// writeResponse leaves the end of the response to net/http, which saves a frame.
func (s *http2Stream) writeResponse(rc *upstreamConn, e *encoder) error {
	c, bufs := &s.client, s.client.bufs
	s.respondsInGRPC = s.isGRPC() && isGRPCType(bufs.resp.Get("Content-Type")) // the body will overwrite the header
	if err := s.writeRowHeader(); err != nil {
		return err
	}
	if !bufs.resp.HasNoBody(bufs.req.Method) {
		if err := c.copyDecoded(rc, s, e); err != nil {
			return err
		}
	}
	if rc.stream != nil && bufs.resp.BodyLength(bufs.req.Method) > 0 { // the row's stream may outlast its body
		if err := s.Flush(); err != nil {
			return err
		}
	}

	trailers, err := c.readTrailers(rc)
	addFieldLines(s.out.Header(), http.TrailerPrefix, trailers)
	return err
}

// cutResponse resets the stream, unless it can give a gRPC client the error after the messages so far.
func (s *http2Stream) cutResponse(err error) {
	c := &s.client
	if errors.Is(err, errClientGone) || !s.respondsInGRPC {
		c.closing = true
		return
	}

	local := errResponseTruncated
	errors.As(err, &local)
	addFieldLines(s.out.Header(), http.TrailerPrefix, local.appendGRPCStatus(nil))
}

func (s *http2Stream) writeLocal(r *localResponse) {
	c, bufs := &s.client, s.client.bufs
	c.clearTimeout()
	s.discardSmallUpload()
	c.awaitClient()

	if s.isGRPC() { // a trailers-only response, whose HTTP status is always 200
		fields := r.appendGRPCStatus(append(bufs.respOut[:0], "Content-Type: application/grpc\r\n"...))
		c.closing = s.writeHeader(http.StatusOK, fields) != nil
		return
	}

	fields, body := r.appendFields(bufs.respOut[:0], acceptsHTML(s.in.Method, s.in.Header.Get("Accept")))
	c.closing = s.writeHeader(r.status, fields) != nil
	if !c.closing && s.in.Method != http.MethodHead {
		_, err := s.Write(body)
		c.closing = err != nil
	}
}

func (s *http2Stream) isGRPC() bool { return isGRPCType(s.in.Header.Get("Content-Type")) }

// writeRowHeader writes the parsed interim or final response header.
func (s *http2Stream) writeRowHeader() error {
	bufs := s.client.bufs
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	_, fields, _ := bytes.Cut(bufs.respOut, []byte("\n"))
	return s.writeHeader(bufs.resp.Code, fields)
}

func (s *http2Stream) writeHeader(status int, fields []byte) error {
	h := s.out.Header()
	defer clear(h)

	// net/http would guess them, which can turn a user's file into a page.
	h["Content-Type"], h["Content-Length"] = nil, nil
	addFieldLines(h, "", fields)
	return s.interruptibly(func() error {
		s.out.WriteHeader(status)
		return nil
	})
}

// addFieldLines adds valid HTTP/1.1 field lines to h, with a prefix before each name.
func addFieldLines(h http.Header, prefix string, lines []byte) {
	values := make([]string, bytes.Count(lines, []byte("\n"))) // one allocation for all fields
	for line := range bytes.Lines(lines) {
		// Each line is copied separately, because HPACK's table keeps some for a long time.
		name, value, ok := strings.Cut(string(line[:len(line)-2]), ":")
		if !ok {
			return
		}
		name, values[0] = prefix+http.CanonicalHeaderKey(name), unsafeString(http1.TrimOWS(unsafeBytes(value)))
		if earlier := h[name]; earlier != nil {
			h[name] = append(earlier, values[0])
		} else {
			h[name], values = values[:1:1], values[1:]
		}
	}
}
