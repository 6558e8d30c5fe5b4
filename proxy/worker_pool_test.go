package proxy

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWorkerPoolServesConcurrentlyAndKeepsFewIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		done := make(chan struct{})
		pool := newWorkerPool(func(net.Conn) { started.Add(1); <-done })
		defer pool.close()
		defer close(done)
		want := func(served, idle int32) {
			t.Helper()
			synctest.Wait()
			if started.Load() != served || pool.idle.Load() != idle {
				t.Fatalf("%d served and %d idle, want %d and %d", started.Load(), pool.idle.Load(), served, idle)
			}
		}
		const many = 3 * maxIdleWorkers
		for range many {
			pool.dispatch(new(net.TCPConn))
		}
		want(many, 0)
		for range many {
			done <- struct{}{}
			synctest.Wait()
		}
		want(many, maxIdleWorkers)
		pool.dispatch(new(net.TCPConn))
		want(many+1, maxIdleWorkers-1)
		time.Sleep(workerLifetime)
		want(many+1, 0)
	})
}
