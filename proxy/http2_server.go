package proxy

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"

	"golang.org/x/net/http2"
)

// newHTTP2Server returns the server for HTTP/2 clients. It handles frames, and passes every request on.
func (p *Proxy) newHTTP2Server(abortCtx context.Context) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)

	type clientKey struct{}
	return &http.Server{
		Protocols: protocols,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxHTTP2Streams,
			MaxReceiveBufferPerStream:     http2StreamWindow,
			MaxReceiveBufferPerConnection: http2ConnWindow,
		},
		ReadHeaderTimeout:            p.cfg.HeaderTimeout,
		IdleTimeout:                  p.cfg.IdleTimeout,
		MaxHeaderBytes:               2 * p.cfg.MaxHeaderBytes, // so that the parser refuses and records most excesses
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(p.cfg.Logger.Handler(), slog.LevelDebug),

		BaseContext: func(net.Listener) context.Context { return abortCtx },
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, clientKey{}, conn.(interface{ owner() *clientConn }).owner())
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Context().Value(clientKey{}).(*clientConn).serveStream(w.(streamWriter), r)
		}),
	}
}

// http2Conn is a client's connection as net/http reads it. It follows the frames to apply HeaderTimeout,
// because net/http gives an unfinished header as long as an idle connection.
type http2Conn struct {
	net.Conn
	client *clientConn

	frame       [frameHeaderLen]byte
	frameLen    int  // bytes of frame that have been read
	payloadLeft int  // bytes up to the next frame
	inHeader    bool // a header block has begun
}

const frameHeaderLen = 9 // RFC 9113, 4.1

// secureHTTP2Conn tells net/http that TLS has negotiated HTTP/2.
type secureHTTP2Conn struct {
	*http2Conn
	tls *tls.Conn
}

func (c secureHTTP2Conn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

func (c *http2Conn) owner() *clientConn { return c.client }

// Read implements net.Conn.
func (c *http2Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.followFrames(b[:n])
	if err != nil && c.inHeader && c.client.timedOut() {
		c.inHeader = false
		c.client.recordMalformed(errHeaderTimeout)
	}
	return n, err
}

func (c *http2Conn) followFrames(b []byte) {
	for len(b) > 0 {
		if c.payloadLeft > 0 {
			n := min(c.payloadLeft, len(b))
			c.payloadLeft -= n
			b = b[n:]
		} else {
			n := copy(c.frame[c.frameLen:], b)
			c.frameLen += n
			b = b[n:]
			if c.frameLen < frameHeaderLen {
				return
			}
			c.beginFrame()
		}

		endsHeader := http2.Flags(c.frame[4]).Has(http2.FlagHeadersEndHeaders) // the same bit in CONTINUATION
		if c.inHeader && c.payloadLeft == 0 && endsHeader {
			c.inHeader = false
			c.client.setTimeout(0)
		}
	}
}

func (c *http2Conn) beginFrame() {
	c.frameLen = 0
	c.payloadLeft = int(c.frame[0])<<16 | int(c.frame[1])<<8 | int(c.frame[2])
	if http2.FrameType(c.frame[3]) == http2.FrameHeaders && !c.inHeader {
		c.inHeader = true
		c.client.setTimeout(c.client.clientLimits().HeaderTimeout)
	}
}
