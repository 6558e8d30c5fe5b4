package proxy

import (
	"bytes"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// framePosition is what an http2Conn knows of its input.
type framePosition struct {
	frameLen, payloadLeft int
	inHeader, hasTimeout  bool
}

// followInPieces passes a preface and frames to a new http2Conn, in pieces of at most size bytes.
func followInPieces(p *Proxy, frames []byte, size int) framePosition {
	c := &http2Conn{client: &clientConn{proxy: p}, payloadLeft: len(http2.ClientPreface)}
	for piece := range slices.Chunk(append([]byte(http2.ClientPreface), frames...), size) {
		c.followFrames(piece)
	}
	return framePosition{c.frameLen, c.payloadLeft, c.inHeader, c.client.deadline.Load() != 0}
}

// FuzzFollowFrames checks that the header timeout runs exactly while x/net's Framer is within a header block,
// however the input is split.
func FuzzFollowFrames(f *testing.F) {
	var seed bytes.Buffer
	w := http2.NewFramer(&seed, nil)
	w.WriteSettings()
	w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}, PadLength: 3})
	w.WriteContinuation(1, false, []byte{0x84})
	w.WriteContinuation(1, true, nil)
	w.WriteData(1, false, seed.Bytes()) // a payload that looks like frames
	w.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}, EndHeaders: true, EndStream: true})
	for end := range seed.Len() + 1 {
		f.Add(seed.Bytes()[:end], uint8(end%11))
	}

	p := newCatchAllProxy()
	f.Fuzz(func(t *testing.T, frames []byte, size uint8) {
		whole := followInPieces(p, frames, len(http2.ClientPreface)+len(frames))
		if split := followInPieces(p, frames, int(size)+1); split != whole {
			t.Fatalf("in pieces of %d: position = %+v, want %+v", int(size)+1, split, whole)
		}
		if want, valid := framerPosition(frames); valid && whole != want {
			t.Fatalf("position = %+v, want %+v", whole, want)
		}
	})
}

// framerPosition returns false for frames that end the connection.
func framerPosition(frames []byte) (at framePosition, valid bool) {
	in := bytes.NewReader(frames)
	framer := http2.NewFramer(nil, in)
	for in.Len() >= frameHeaderLen {
		header, err := framer.ReadFrameHeader()
		if err != nil || header.Type == http2.FramePushPromise {
			return at, false
		}

		at.inHeader = at.inHeader || header.Type == http2.FrameHeaders
		at.hasTimeout = at.inHeader
		if missing := int(header.Length) - in.Len(); missing > 0 {
			at.payloadLeft = missing
			return at, true
		}

		frame, err := framer.ReadFrameForHeader(header)
		if err != nil {
			return at, false
		}
		if block, ok := frame.(interface{ HeadersEnded() bool }); ok && block.HeadersEnded() {
			at = framePosition{}
		}
	}

	at.frameLen = in.Len()
	return at, true
}
