package proxy

// readResponseHeader reads and parses the next response header.
func (c *clientConn) readResponseHeader(rc *upstreamConn) error {
	bufs := c.bufs
	scan := 0
	for {
		if scan == 0 && bufs.skipEmptyLines() {
			rc.singleUse = true
		}

		buffered := bufs.respIn[bufs.respR:bufs.respW]
		if err := checkResponseStart(buffered); err != nil {
			return err
		}

		end, next := scanResponseHeader(buffered, scan)
		if end > maxHeaderBytes || (end == 0 && len(buffered) > maxHeaderBytes) {
			return errResponseTooLarge
		}
		if end > 0 {
			bufs.respR += end
			err := bufs.resp.parse(buffered[:end])
			rc.singleUse = rc.singleUse || bufs.resp.connClose // an interim response counts too
			return err
		}

		scan = next
		c.makeReadSpace()

		n, err := rc.Read(bufs.respIn[bufs.respW:])
		if err != nil {
			return c.upstreamError(err)
		}
		bufs.respW += n
	}
}

// skipEmptyLines drops the line endings that a row has sent after its previous response, and reports whether
// there were any.
func (b *requestBuffers) skipEmptyLines() bool {
	start := b.respR
	for b.respR < b.respW && (b.respIn[b.respR] == '\r' || b.respIn[b.respR] == '\n') {
		b.respR++
	}
	return b.respR > start
}

// makeReadSpace compacts or grows the response buffer so that more can be read into it.
func (c *clientConn) makeReadSpace() {
	bufs := c.bufs
	if bufs.respR > 0 {
		bufs.respW = copy(bufs.respIn, bufs.respIn[bufs.respR:bufs.respW])
		bufs.respR = 0
	}
	if bufs.respW == len(bufs.respIn) {
		grown := make([]byte, 2*len(bufs.respIn))
		copy(grown, bufs.respIn)
		bufs.respIn = grown
	}
}
