package proxy

// requestBuffers holds the buffers and parsed headers of a request in progress.
type requestBuffers struct {
	in      []byte // input from the client; in[r:w] is unconsumed
	r, w    int
	scan    int // offset at which to resume scanning for the end of the header
	out     []byte
	respIn  []byte // input from the upstream; respIn[respR:respW] is unconsumed
	respR   int
	respW   int
	respOut []byte
	req     request
	resp    response
	state   requestState

	chunks, upload chunkReader
}

const (
	initialBufferSize  = 4 << 10 // fits most headers; grows up to maxHeaderBytes
	tlsReadSize        = 1 << 10 // fits most headers in one read
	responseBufferSize = 16 << 10
	maxPooledBuffer    = 32 << 10 // larger buffers are not returned to the pool
)

func newRequestBuffers(limits *headerLimits) *requestBuffers {
	w := &requestBuffers{in: make([]byte, initialBufferSize), out: make([]byte, 0, initialBufferSize), respIn: make([]byte, responseBufferSize), respOut: make([]byte, 0, responseBufferSize)}
	w.req.limits = limits
	return w
}

// acquireBuffers makes sure that the connection has buffers, with free space for input.
func (c *clientConn) acquireBuffers() {
	if c.w == nil {
		c.w = c.proxy.requestBufs.Get().(*requestBuffers)
		c.restorePartialHeader()
	}
	w := c.w
	if w.w < len(w.in) {
		return
	}
	if w.r > 0 {
		w.w = copy(w.in, w.in[w.r:w.w])
		w.r = 0
		return
	}
	in := make([]byte, 2*len(w.in))
	copy(in, w.in)
	w.in = in
}

// restorePartialHeader moves a saved partial header back into the input buffer.
func (c *clientConn) restorePartialHeader() {
	if len(c.partialHeader) == 0 {
		return
	}
	w := c.w
	w.scan = c.scan
	if len(c.partialHeader) < maxCopiedHeader {
		w.w = copy(w.in, c.partialHeader)
	} else {
		c.savedBuffer, w.in, w.w = w.in, c.partialHeader[:cap(c.partialHeader)], len(c.partialHeader)
	}
	c.partialHeader = nil
}

// maxCopiedHeader is the size from which a partial header keeps its buffer instead of being copied.
// Copying it for every byte received would let a client keep a core busy.
const maxCopiedHeader = initialBufferSize / 2

// releaseBuffers returns the buffers to the pool if they hold at most a partial header. Only that
// header's bytes are kept, so a slow client costs only as much memory as it has sent.
func (c *clientConn) releaseBuffers() {
	w := c.w
	if w == nil {
		return
	}
	if w.r < w.w && !c.closing {
		if c.phase != phaseHeader {
			return
		}
		c.savePartialHeader(w)
	}
	c.w = nil
	c.savedBuffer = nil
	w.r, w.w, w.scan, w.respR, w.respW = 0, 0, 0, 0, 0
	if len(w.in) > maxPooledBuffer || cap(w.out) > maxPooledBuffer || cap(w.respOut) > maxPooledBuffer || len(w.respIn) > maxPooledBuffer {
		return
	}
	w.state = requestState{tried: w.state.tried[:0]}
	c.proxy.requestBufs.Put(w)
}

// savePartialHeader keeps an incomplete header while the buffers are released.
func (c *clientConn) savePartialHeader(w *requestBuffers) {
	c.scan = w.scan
	if w.w-w.r < maxCopiedHeader {
		c.partialHeader = append([]byte(nil), w.in[w.r:w.w]...)
		return
	}
	if w.r > 0 {
		w.w, w.r = copy(w.in, w.in[w.r:w.w]), 0
	}
	c.partialHeader, w.in = w.in[:w.w], c.savedBuffer
	if w.in == nil {
		w.in = make([]byte, initialBufferSize)
	}
}
