package proxy

import "bytes"

// This file records what the proxy refuses before it has a request.

// recordRefusal passes on a refusal with what is known of its request.
func (p *Proxy) recordRefusal(response *localResponse, known RecordedRequest) {
	if p.cfg.RecordRequest == nil {
		return
	}

	known.Status = response.status
	known.Reason = response.operatorReason()
	p.cfg.RecordRequest(known)
}

// describeMalformed returns what can be read of the request that the parser has rejected, so that its record
// appears under its service. Nothing else may rely on the result.
func (c *clientConn) describeMalformed() RecordedRequest {
	input := c.partialHeader
	if c.bufs != nil {
		input = c.bufs.in[c.bufs.r:c.bufs.w]
	}

	r := RecordedRequest{Service: c.listenerService}
	line, fields, _ := bytes.Cut(input, []byte("\n"))
	method, rest, _ := bytes.Cut(line, []byte(" "))
	if !allInClass(method, isToken) || !bytes.HasPrefix(rest, []byte("/")) {
		return r // it may be the end of a body, which is private
	}

	target, _, _ := bytes.Cut(withoutLineEnding(rest), []byte(" "))
	r.Method, r.Target = unsafeString(method), unsafeString(target)
	r.Host = unsafeString(findHost(fields))

	path, _, _ := bytes.Cut(target, []byte("?"))
	if s := c.proxy.routing.Load().match(r.Host, unsafeString(path)); s != nil && r.Service == "" {
		r.Service = s.Name
	}
	return r
}

// findHost returns the first Host in the field lines of a header that may be malformed or incomplete.
func findHost(fields []byte) []byte {
	for line := range bytes.Lines(fields) {
		line = withoutLineEnding(line)
		if len(line) == 0 {
			break
		}
		if name, value, _ := bytes.Cut(line, []byte(":")); equalFold(name, "host") {
			return trimOWS(value)
		}
	}
	return nil
}
