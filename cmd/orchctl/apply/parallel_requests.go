package apply

import (
	"cmp"
	"sync"
	"sync/atomic"

	"orch/agent/api"
)

// requestEach calls request with each index below n, as many at once as c allows, and starts none after a
// failure. It returns the error that calls in turn would have met first. The requests must change nothing.
func requestEach(c *api.Client, n int, request func(i int) error) error {
	errs := make([]error, n)
	var next atomic.Int64
	var failed atomic.Bool

	var workers sync.WaitGroup
	for range min(n, c.ParallelRequests()) {
		workers.Go(func() {
			for !failed.Load() {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}

				errs[i] = request(i)
				if errs[i] != nil {
					failed.Store(true)
				}
			}
		})
	}
	workers.Wait()

	return cmp.Or(errs...)
}
