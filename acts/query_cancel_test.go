package acts

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// When a client disconnects, its query is cancelled, which with PostgreSQL also closes its
// connection. That must not make other clients' queries fail.
func TestCancelledQueriesDoNotFailOthers(t *testing.T) {
	t.Run("sqlite", func(t *testing.T) { testCancelledQueries(t, newTestService(t, Config{Data: t.TempDir()}).store) })
	t.Run("postgres", func(t *testing.T) {
		s := &postgresServer{testutil.NewPostgres(t)}
		s.waitSocket(t)
		p, err := openPostgres(t.Context(), s.dsn())
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		testCancelledQueries(t, p)
	})
}

func testCancelledQueries(t *testing.T, p store) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Second)
	defer stop()
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			for ctx.Err() == nil {
				queryCtx, cancel := context.WithTimeout(ctx, time.Duration(rand.IntN(2000))*time.Microsecond)
				p.countActs(queryCtx) // the result does not matter
				cancel()
			}
		})
	}
	for range 8 {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if _, err := p.countActs(t.Context()); err != nil {
					t.Errorf("query %d: %v", n, err)
					return
				}
			}
		})
	}
	wg.Wait()
}
