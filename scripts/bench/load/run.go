package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"orch/scripts/bench/load/arrivals"
)

// cleanupTimeout limits the deletion of the dataset, even after an interrupt.
const cleanupTimeout = 30 * time.Second

// Run creates the dataset, sends visits until the time or request limit is reached or ctx is done,
// and deletes the dataset. The stats are nil only if no request was sent.
func Run(ctx context.Context, c Config, out io.Writer) (*requestStats, error) {
	now := time.Now()
	data, err := newDataset(c, now)
	if err != nil {
		return nil, err
	}
	v := newVisitor(c, now)
	defer v.http.CloseIdleConnections()
	if !c.Keep {
		defer func() {
			w := newVisitor(c, now) // cleanup requests are not counted as load
			defer w.http.CloseIdleConnections()
			if err := cleanUp(ctx, c, data, w); err != nil {
				fmt.Fprintf(out, "failed to delete some data with the prefix %s: %v\n", data.prefix, err)
			}
		}()
	}
	return v.stats, generateLoad(ctx, c, data, v, out)
}

// generateLoad creates the dataset and sends the visits, both within c.For and c.Requests.
func generateLoad(ctx context.Context, c Config, data *dataset, v *visitor, out io.Writer) error {
	runCtx, cancel := context.WithTimeoutCause(ctx, c.For, errBudgetSpent)
	defer cancel()
	if err := data.create(runCtx, v); err != nil {
		if ctx.Err() == nil && runCtx.Err() != nil {
			return fmt.Errorf("-for %s expired before all users and categories were created; allow more time or create fewer: %w", c.For, err)
		}
		return err
	}
	fmt.Fprintf(out, "visiting %d categories for %s, at most %d requests; created names have the prefix %s\n", c.Categories, c.For,
		c.Requests, data.prefix)
	return runVisits(runCtx, c, data, v)
}

// cleanUp deletes the dataset within cleanupTimeout, with one request per user and category.
func cleanUp(ctx context.Context, c Config, data *dataset, v *visitor) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	v.remaining.Store(int64(c.Users + c.Categories))
	return data.remove(ctx, v)
}

func newArrivalProcess(c Config) *arrivals.Process {
	return arrivals.New(arrivals.Config{
		Seed: c.Seed, Rate: c.Rate, Burst: c.Burst, BurstLength: c.BurstLength, BurstInterval: c.BurstInterval,
	})
}

// runVisits starts each visit on schedule, whether or not earlier ones have finished, up to
// c.Concurrency at a time.
func runVisits(ctx context.Context, c Config, data *dataset, v *visitor) error {
	r := rand.New(rand.NewPCG(c.Seed, 3))
	favorites := rand.NewZipf(r, c.Skew, 1, uint64(c.Categories-1))
	p := newArrivalProcess(c)
	slots := make(chan struct{}, c.Concurrency)
	var wg sync.WaitGroup
	defer wg.Wait()
	start := time.Now()
	for arrivals.SleepUntil(ctx, start, p.Next()) && v.remaining.Load() > 0 {
		visitRand, favorite := rand.New(rand.NewPCG(c.Seed, r.Uint64())), favorites.Uint64()
		select {
		case slots <- struct{}{}:
		default:
			v.stats.skip()
			continue
		}
		wg.Go(func() {
			defer func() { <-slots }()
			_ = v.visit(ctx, data, visitRand, favorite) // the loop also notices when the budget or the time runs out
		})
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, errBudgetSpent) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
