package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// workerPool is the goroutines that serve the connections of a listener, one each. Who is done waits for
// the next: a new goroutine has to grow its stack, which is a tenth of the work for a short connection.
type workerPool struct {
	serve func(net.Conn)
	next  chan net.Conn
	idle  atomic.Int32
	wg   sync.WaitGroup
}

const (
	// maxIdleWorkers goroutines wait, with 8 KiB each.
	maxIdleWorkers = 64
	// workerLifetime is how long one takes connections, so that none is left when no clients come.
	workerLifetime = time.Second
)

func newWorkerPool(serve func(net.Conn)) *workerPool { return &workerPool{serve: serve, next: make(chan net.Conn)} }

// dispatch has a connection served at once.
func (c *workerPool) dispatch(conn net.Conn) {
	select {
	case c.next <- conn:
	default:
		c.wg.Go(func() {
			expired := time.After(workerLifetime)
			for conn := conn; conn != nil; conn = c.nextConn(expired) {
				c.serve(conn)
			}
		})
	}
}

// nextConn is nil where enough wait already, the shift is over, or none will come.
func (c *workerPool) nextConn(expired <-chan time.Time) net.Conn {
	defer c.idle.Add(-1)
	if c.idle.Add(1) > maxIdleWorkers {
		return nil
	}
	select {
	case conn := <-c.next:
		return conn
	case <-expired:
		return nil
	}
}

// close returns when all that was taken has been served.
func (c *workerPool) close() {
	close(c.next)
	c.wg.Wait()
}
