package nodehealth

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// writeMeter records the largest write, because TCP need not combine smaller ones into a full packet.
type writeMeter struct {
	net.Conn
	largest *int
}

func (m writeMeter) Write(p []byte) (int, error) {
	*m.largest = max(*m.largest, len(p))
	return m.Conn.Write(p)
}

// A failed exchange closes its connection, so the first exchange of a connection must find the fault too.
func TestEveryExchangeFillsAJumboFrame(t *testing.T) {
	const jumboFrame = 9216
	const releasedHeaderLimit = 80 << 10 // of the API in 1.0.0

	var served atomic.Int32
	peer := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) }))
	peer.Config.MaxHeaderBytes = releasedHeaderLimit
	peer.StartTLS()
	defer peer.Close()

	config := peer.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.ServerName = "example.com"

	var largest int
	checker := linkChecker{dial: func(ctx context.Context, addr, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return tls.Client(writeMeter{conn, &largest}, config), nil
	}}

	var l link
	defer l.close()

	for exchange := range int32(3) {
		largest = 0
		if _, err := checker.exchange(t.Context(), endpoint{"n2", peer.Listener.Addr().String()}, &l); err != nil {
			t.Fatal(err)
		}

		if largest < jumboFrame {
			t.Errorf("exchange %d wrote at most %d bytes at once, want at least %d", exchange, largest, jumboFrame)
		}
		if served.Load() != exchange+1 {
			t.Errorf("the peer rejected exchange %d", exchange)
		}
	}
}
