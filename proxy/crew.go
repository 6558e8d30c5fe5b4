package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// crew is the goroutines that serve the connections of a listener, one each. Who is done waits for
// the next: a new goroutine has to grow its stack, which is a tenth of the work for a short connection.
type crew struct {
	serve func(net.Conn)
	next  chan net.Conn
	idle  atomic.Int32
	all   sync.WaitGroup
}

const (
	// maxIdleCrew goroutines wait, with 8 KiB each.
	maxIdleCrew = 64
	// crewShift is how long one takes connections, so that none is left when no clients come.
	crewShift = time.Second
)

func newCrew(serve func(net.Conn)) *crew { return &crew{serve: serve, next: make(chan net.Conn)} }

// take has a connection served at once.
func (c *crew) take(conn net.Conn) {
	select {
	case c.next <- conn:
	default:
		c.all.Go(func() {
			over := time.After(crewShift)
			for conn := conn; conn != nil; conn = c.another(over) {
				c.serve(conn)
			}
		})
	}
}

// another is nil where enough wait already, the shift is over, or none will come.
func (c *crew) another(over <-chan time.Time) net.Conn {
	defer c.idle.Add(-1)
	if c.idle.Add(1) > maxIdleCrew {
		return nil
	}
	select {
	case conn := <-c.next:
		return conn
	case <-over:
		return nil
	}
}

// dismiss returns when all that was taken has been served.
func (c *crew) dismiss() {
	close(c.next)
	c.all.Wait()
}
