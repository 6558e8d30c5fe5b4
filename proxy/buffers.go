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
	stream  *http2Stream // nil for HTTP/1.x

	responseChunks, requestChunks chunkReader
}

const (
	initialBufferSize  = 4 << 10 // fits most headers; grows up to maxHeaderBytes
	tlsReadSize        = 1 << 10 // fits most headers in one read
	responseBufferSize = 16 << 10
	maxPooledBuffer    = 32 << 10 // larger buffers are not returned to the pool
)

func newRequestBuffers(limits *headerLimits) *requestBuffers {
	bufs := &requestBuffers{
		in: make([]byte, initialBufferSize), out: make([]byte, 0, initialBufferSize),
		respIn: make([]byte, responseBufferSize), respOut: make([]byte, 0, responseBufferSize),
	}
	bufs.req.limits = limits
	return bufs
}

// acquireBuffers makes sure that the connection has buffers, with free space for input.
func (c *clientConn) acquireBuffers() {
	if c.bufs == nil {
		c.bufs = c.proxy.requestBufs.Get().(*requestBuffers)
		c.restorePartialHeader()
	}
	bufs := c.bufs
	if bufs.w < len(bufs.in) {
		return
	}
	if bufs.r > 0 {
		bufs.w = copy(bufs.in, bufs.in[bufs.r:bufs.w])
		bufs.r = 0
		return
	}
	in := make([]byte, 2*len(bufs.in))
	copy(in, bufs.in)
	bufs.in = in
}

// restorePartialHeader moves a saved partial header back into the input buffer.
func (c *clientConn) restorePartialHeader() {
	if len(c.partialHeader) == 0 {
		return
	}
	bufs := c.bufs
	bufs.scan = c.scan
	if len(c.partialHeader) < maxCopiedHeader {
		bufs.w = copy(bufs.in, c.partialHeader)
	} else {
		c.savedBuffer = bufs.in
		bufs.in = c.partialHeader[:cap(c.partialHeader)]
		bufs.w = len(c.partialHeader)
	}
	c.partialHeader = nil
}

// maxCopiedHeader is the size from which a partial header keeps its buffer instead of being copied.
// Copying it for every byte received would let a client keep a core busy.
const maxCopiedHeader = initialBufferSize / 2

// releaseBuffers returns the buffers to the pool if they hold at most a partial header. Only that
// header's bytes are kept, so a slow client costs only as much memory as it has sent.
func (c *clientConn) releaseBuffers() {
	bufs := c.bufs
	if bufs == nil {
		return
	}

	if bufs.r < bufs.w && !c.closing {
		if c.phase != phaseHeader {
			return
		}
		c.savePartialHeader(bufs)
	}

	c.bufs = nil
	c.savedBuffer = nil
	bufs.r, bufs.w, bufs.scan, bufs.respR, bufs.respW = 0, 0, 0, 0, 0

	if len(bufs.in) > maxPooledBuffer || cap(bufs.out) > maxPooledBuffer || cap(bufs.respOut) > maxPooledBuffer ||
		len(bufs.respIn) > maxPooledBuffer {
		return
	}

	bufs.state = requestState{tried: bufs.state.tried[:0]}
	c.proxy.requestBufs.Put(bufs)
}

// savePartialHeader keeps an incomplete header while the buffers are released.
func (c *clientConn) savePartialHeader(bufs *requestBuffers) {
	c.scan = bufs.scan
	if bufs.w-bufs.r < maxCopiedHeader {
		c.partialHeader = append([]byte(nil), bufs.in[bufs.r:bufs.w]...)
		return
	}
	if bufs.r > 0 {
		bufs.w, bufs.r = copy(bufs.in, bufs.in[bufs.r:bufs.w]), 0
	}
	c.partialHeader, bufs.in = bufs.in[:bufs.w], c.savedBuffer
	if bufs.in == nil {
		bufs.in = make([]byte, initialBufferSize)
	}
}
