package membership

import (
	"errors"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// bindAttempts is how many times the kernel is asked for a free port, because the port that it
	// picks for TCP may be in use for UDP.
	bindAttempts = 10
	// errorBackoff is the delay after a failed accept or read, which happens when file descriptors
	// or memory run out.
	errorBackoff = 100 * time.Millisecond
)

// transport is a memberlist.Transport that limits inbound traffic (see streams.go and packets.go).
// memberlist's own transport accepts any number of streams and reads up to 20 MiB from each before
// authenticating it, so anyone who knows the cluster's ID, which is not secret, could exhaust
// memory and file descriptors. It also allocates 64 KiB per packet, which is most of an idle node's
// garbage.
type transport struct {
	network       network
	tcp           net.Listener
	udp           net.PacketConn
	streamTimeout time.Duration
	log           *log.Logger

	streams chan net.Conn // inbound streams for memberlist
	packets chan *memberlist.Packet
	stop    chan struct{} // closed when Shutdown begins
	once    sync.Once
	wg      sync.WaitGroup

	closing chan struct{} // semaphore for evicted streams that are being closed

	mu      sync.Mutex
	inbound []*limitedConn // oldest first
}

// listen opens the port in c. If the port is 0, it stores the one that the kernel picked in c.
func listen(n network, c *memberlist.Config) (*transport, error) {
	t := &transport{
		network: n, streamTimeout: c.TCPTimeout, log: c.Logger,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), stop: make(chan struct{}),
		closing: make(chan struct{}, maxStreams),
	}
	addr := &net.TCPAddr{IP: net.ParseIP(c.BindAddr), Port: c.BindPort}
	err := t.bind(addr)
	for try := 1; err != nil && addr.Port == 0 && try < bindAttempts; try++ {
		err = t.bind(addr)
	}
	if err != nil {
		return nil, err
	}
	c.BindPort, c.AdvertisePort = t.addr().Port, t.addr().Port
	t.wg.Go(t.acceptStreams)
	t.wg.Go(t.readPackets)
	return t, nil
}

// bind opens one port for both TCP and UDP.
func (t *transport) bind(addr *net.TCPAddr) (err error) {
	if t.tcp, err = t.network.Listen(addr.String()); err != nil {
		return err
	}
	if t.udp, err = t.network.ListenPacket(t.addr().String()); err != nil {
		t.tcp.Close()
		return err
	}
	return nil
}

func (t *transport) addr() *net.TCPAddr { return t.tcp.Addr().(*net.TCPAddr) }

// FinalAdvertiseAddr implements memberlist.Transport. A node advertises the address that it listens
// on, unless another is configured.
func (t *transport) FinalAdvertiseAddr(configured string, _ int) (net.IP, int, error) {
	addr := *t.addr()
	if ip := net.ParseIP(configured); ip != nil {
		addr.IP = ip
	}
	if short := addr.IP.To4(); short != nil { // peers compare addresses byte by byte
		return short, addr.Port, nil
	}
	return addr.IP, addr.Port, nil
}

func (t *transport) backOff(operation string, err error) {
	t.log.Printf("[ERR] memberlist: %s: %v", operation, err)
	select {
	case <-time.After(errorBackoff):
	case <-t.stop:
	}
}

// Shutdown closes the port and all inbound streams. memberlist does not close them, so an idle
// stream would stay open until its deadline.
func (t *transport) Shutdown() (err error) {
	t.once.Do(func() {
		close(t.stop)
		err = errors.Join(t.tcp.Close(), t.udp.Close())
		t.wg.Wait()
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, s := range t.inbound {
			s.Conn.Close()
		}
	})
	return err
}
