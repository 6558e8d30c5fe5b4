package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// workerPool serves a listener's connections, one per goroutine, and reuses the goroutines. Growing
// a new goroutine's stack would be a tenth of the cost of a short connection.
type workerPool struct {
	serve func(net.Conn)
	next  chan net.Conn
	idle  atomic.Int32
	wg    sync.WaitGroup
}

const (
	// maxIdleWorkers limits the idle goroutines, which use 8 KiB each.
	maxIdleWorkers = 64
	// workerLifetime is how long a goroutine accepts further connections, so that none remain once
	// clients stop arriving.
	workerLifetime = time.Second
)

func newWorkerPool(serve func(net.Conn)) *workerPool {
	return &workerPool{serve: serve, next: make(chan net.Conn)}
}

// dispatch serves conn immediately, on an idle goroutine or a new one.
func (p *workerPool) dispatch(conn net.Conn) {
	select {
	case p.next <- conn:
	default:
		p.wg.Go(func() {
			expired := time.After(workerLifetime)
			for conn := conn; conn != nil; conn = p.nextConn(expired) {
				p.serve(conn)
			}
		})
	}
}

// nextConn waits for another connection. It returns nil if enough workers are idle, the worker has
// expired, or the pool is closed.
func (p *workerPool) nextConn(expired <-chan time.Time) net.Conn {
	defer p.idle.Add(-1)
	if p.idle.Add(1) > maxIdleWorkers {
		return nil
	}
	select {
	case conn := <-p.next:
		return conn
	case <-expired:
		return nil
	}
}

// close waits until all dispatched connections have been served.
func (p *workerPool) close() {
	close(p.next)
	p.wg.Wait()
}
