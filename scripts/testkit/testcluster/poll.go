package testcluster

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrExited is wrapped by errors that waiting cannot fix.
var ErrExited = errors.New("exited")

// maxPollPause limits the pause after a slow attempt of Poll.
const maxPollPause = time.Second

// Poll calls f until it returns nil or ErrExited. If ctx is done first, Poll returns the last error.
// It pauses for the interval, or for twice as long as f took: an f that starts orchctl or docker would
// otherwise use a whole core, and slow down what it waits for.
func Poll(ctx context.Context, interval time.Duration, f func() error) error {
	return poll(ctx, f, func(took time.Duration) time.Duration { return max(interval, min(2*took, maxPollPause)) })
}

// PollEvery is like Poll, but calls f at each interval, for a caller that measures time.
func PollEvery(ctx context.Context, interval time.Duration, f func() error) error {
	return poll(ctx, f, func(took time.Duration) time.Duration { return interval - took })
}

func poll(ctx context.Context, f func() error, pauseAfter func(took time.Duration) time.Duration) error {
	for {
		began := time.Now()
		err := f()
		if err == nil || errors.Is(err, ErrExited) {
			return err
		}
		if ctx.Err() == nil {
			select {
			case <-time.After(pauseAfter(time.Since(began))):
				continue
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("gave up waiting: %w", err)
	}
}
