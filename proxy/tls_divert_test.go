package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// addressDiverter completes the handshake itself, and sends the client's address.
type addressDiverter struct {
	on   atomic.Bool
	pair tls.Certificate
}

func (d *addressDiverter) Protocol() string {
	if d.on.Load() {
		return "test/1"
	}
	return ""
}

func (d *addressDiverter) Take(c net.Conn) {
	go func() { // it outlives the proxy's goroutine
		secure := tls.Server(c, &tls.Config{Certificates: []tls.Certificate{d.pair}})
		defer secure.Close()
		io.WriteString(secure, "diverted "+c.RemoteAddr().String())
	}()
}

func TestOnlyTheDivertersProtocolIsDiverted(t *testing.T) {
	d := &addressDiverter{pair: certificateOf(t, true, 7, 1<<50, "api.example").Certificate}
	p := startBalancedProxy(t, Config{Diverter: d})
	const header = "PROXY TCP4 203.0.113.9 192.0.2.1 5000 443\r\n"
	for _, c := range []struct {
		on                     bool
		header, protocol, want string
	}{
		{false, "", "test/1", "no application protocol"},
		{true, "", "test/1", "diverted 127.0.0.1:"},
		{true, header, "test/1", "diverted 203.0.113.9:5000"},
		{true, header, "http/1.1", "\r\n\r\n203.0.113.9"},
		{true, "", "other/1", "no application protocol"},
	} {
		d.on.Store(c.on)
		conn := tls.Client(dialAndSendFrom(t, "127.0.0.1", p.https, c.header), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{c.protocol}})
		if c.protocol == "http/1.1" {
			io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
		}
		got, err := io.ReadAll(conn)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestHugeClientHelloIsNotDiverted(t *testing.T) {
	d := &addressDiverter{pair: certificateOf(t, true, 7, 1<<50, "api.example").Certificate}
	d.on.Store(true)
	p := startBalancedProxy(t, Config{Diverter: d})
	protocols := append(slices.Repeat([]string{strings.Repeat("x", 250)}, 200), "test/1", "http/1.1")
	conn := tls.Client(dialAndSendFrom(t, "127.0.0.1", p.https, ""), &tls.Config{InsecureSkipVerify: true, NextProtos: protocols})
	if err := conn.Handshake(); err != nil || conn.ConnectionState().NegotiatedProtocol != "http/1.1" {
		t.Errorf("protocol = %q, %v; want the proxy's own handshake", conn.ConnectionState().NegotiatedProtocol, err)
	}
}
