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
	// bindAttempts is how often the kernel is asked for a port: the one it chooses for TCP
	// may be taken for UDP.
	bindAttempts = 10
	// errorBackoff is the wait after the kernel has refused a stream or a packet, as it does while
	// descriptors or memory are short.
	errorBackoff = 100 * time.Millisecond
)

// transport is the gossip port, with bounds on what comes in (streams.go, packets.go). memberlist's
// own serves as many streams at once as are opened, and reads up to 20 MiB from each before it tries
// a key: whoever knows the cluster's ID, which is no secret, could take all memory and all file
// descriptors. It also allocates 64 KiB for each packet, which is most of the garbage of a node at rest.
type transport struct {
	tcp           *net.TCPListener
	udp           *net.UDPConn
	streamTimeout time.Duration // of one stream
	log           *log.Logger

	streams chan net.Conn // what memberlist gets
	packets chan *memberlist.Packet
	stop    chan struct{} // closed when Shutdown begins
	once    sync.Once
	wg      sync.WaitGroup

	closing chan struct{} // holds one for each stream that is being closed to make room

	mu      sync.Mutex
	inbound []*limitedConn // from others, oldest first
}

// listen opens the port of a configuration, and sets it where the kernel has chosen.
func listen(c *memberlist.Config) (*transport, error) {
	t := &transport{
		streamTimeout: c.TCPTimeout, log: c.Logger,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), stop: make(chan struct{}),
		closing: make(chan struct{}, maxStreams),
	}
	at := &net.TCPAddr{IP: net.ParseIP(c.BindAddr), Port: c.BindPort}
	err := t.bind(at)
	for try := 1; err != nil && at.Port == 0 && try < bindAttempts; try++ {
		err = t.bind(at)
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
func (t *transport) bind(at *net.TCPAddr) (err error) {
	if t.tcp, err = net.ListenTCP("tcp", at); err != nil {
		return err
	}
	if t.udp, err = net.ListenUDP("udp", &net.UDPAddr{IP: at.IP, Port: t.addr().Port}); err != nil {
		t.tcp.Close()
		return err
	}
	t.udp.SetReadBuffer(udpReadBuffer) // Linux gives what it allows, and refuses nothing
	return nil
}

func (t *transport) addr() *net.TCPAddr { return t.tcp.Addr().(*net.TCPAddr) }

// FinalAdvertiseAddr implements memberlist.Transport: a node is reached where it listens.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	at := t.addr()
	if short := at.IP.To4(); short != nil { // others compare the bytes
		return short, at.Port, nil
	}
	return at.IP, at.Port, nil
}

func (t *transport) backOff(operation string, err error) {
	t.log.Printf("[ERR] memberlist: %s: %v", operation, err)
	select {
	case <-time.After(errorBackoff):
	case <-t.stop:
	}
}

// Shutdown closes the port and every stream from others: memberlist, which does not wait
// for those, would keep a silent one until its time is over.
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
