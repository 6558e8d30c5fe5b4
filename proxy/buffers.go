package proxy

// requestBuffers is what a request in progress needs: buffers, and its parsed heads.
type requestBuffers struct {
	in      []byte // from the client; [r:w] has not been taken
	r, w    int
	scan    int // where to look on for the end of a head
	out     []byte
	respIn  []byte // from the row; [br:bw] has not been taken
	respR   int
	respW   int
	respOut []byte
	req     request
	resp    response
	state   requestState

	chunks, upload chunkReader
}

const (
	initialBufferSize  = 4 << 10 // bytes: most heads with room; it grows to maxHeaderBytes
	tlsReadSize        = 1 << 10 // bytes: most heads in one read
	responseBufferSize = 16 << 10
	maxPooledBuffer    = 32 << 10 // a buffer that grew beyond is not kept
)

func newRequestBuffers(limits *headerLimits) *requestBuffers {
	w := &requestBuffers{in: make([]byte, initialBufferSize), out: make([]byte, 0, initialBufferSize), respIn: make([]byte, responseBufferSize), respOut: make([]byte, 0, responseBufferSize)}
	w.req.limits = limits
	return w
}

// acquireBuffers sees that there is a buffer with room in it.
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

// restorePartialHeader goes on with the beginning of a head.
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

// maxCopiedHeader is from how many bytes on the beginning of a head keeps the buffer it came
// in: to copy it for each byte that comes would be a client's way to keep a core busy.
const maxCopiedHeader = initialBufferSize / 2

// releaseBuffers gives the buffers back when nothing is in them but the beginning of a head,
// of which only the bytes are kept: who sends a head slowly costs what it has sent.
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

// savePartialHeader keeps the beginning of a head.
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
