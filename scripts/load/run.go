package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

// cleanupTimeout is how long taking everything away may last, also after an interrupt.
const cleanupTimeout = 30 * time.Second

// Run makes the town, sends visits until time or requests are over or ctx ends, and
// takes the town away. The tally is nil only when there was nothing to count.
func Run(ctx context.Context, c Config, out io.Writer) (*requestStats, error) {
	now := time.Now()
	t, err := newDataset(c, now)
	if err != nil {
		return nil, err
	}
	v := newVisitor(c, now)
	defer v.http.CloseIdleConnections()
	if !c.Keep {
		defer func() {
			w := newVisitor(c, now) // what it counts is not part of the load
			defer w.http.CloseIdleConnections()
			if err := cleanUp(ctx, c, t, w); err != nil {
				fmt.Fprintf(out, "not all that begins with %s could be removed: %v\n", t.prefix, err)
			}
		}()
	}
	return v.stats, generateLoad(ctx, c, t, v, out)
}

// generateLoad makes the town and sends the visits, both within c.For and c.Requests.
func generateLoad(ctx context.Context, c Config, t *dataset, v *visitor, out io.Writer) error {
	during, cancel := context.WithTimeoutCause(ctx, c.For, errBudgetSpent)
	defer cancel()
	if err := t.create(during, v); err != nil {
		if ctx.Err() == nil && during.Err() != nil {
			return fmt.Errorf("-for %s was over before all users and categories were made; allow more time, or fewer of them: %w", c.For, err)
		}
		return err
	}
	fmt.Fprintf(out, "visiting %d categories for %s, at most %d requests; what is made begins with %s\n", c.Categories, c.For, c.Requests, t.prefix)
	return runVisits(during, c, t, v)
}

// cleanUp takes the town away, one request for each who and what of it, within clearing.
func cleanUp(ctx context.Context, c Config, t *dataset, v *visitor) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	v.remaining.Store(int64(c.Users + c.Categories))
	return t.remove(ctx, v)
}

// runVisits begins each at its time whether or not earlier ones are answered, as people
// do, but no more than c.People at once.
func runVisits(ctx context.Context, c Config, t *dataset, v *visitor) error {
	r := rand.New(rand.NewPCG(c.Seed, 3))
	favorites := rand.NewZipf(r, c.Skew, 1, uint64(c.Categories-1))
	p := newArrivalProcess(c)
	slots := make(chan struct{}, c.Concurrency)
	var wg sync.WaitGroup
	defer wg.Wait()
	start := time.Now()
	for sleepUntil(ctx, start, p.next()) && v.remaining.Load() > 0 {
		visitRand, favorite := rand.New(rand.NewPCG(c.Seed, r.Uint64())), favorites.Uint64()
		select {
		case slots <- struct{}{}:
		default:
			v.stats.skip()
			continue
		}
		wg.Go(func() {
			defer func() { <-slots }()
			_ = v.visit(ctx, t, visitRand, favorite) // spent, or over: the loop sees it too
		})
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, errBudgetSpent) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
