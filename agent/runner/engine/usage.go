package engine

import (
	"context"
	"time"
)

// UsageReader returns the CPU time that a container has used since it started, and its memory in
// bytes. As in 'docker stats', the memory excludes the inactive file cache.
type UsageReader = func(context.Context) (cpu time.Duration, memory uint64, err error)
