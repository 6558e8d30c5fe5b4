package turns

import (
	"context"
	"time"
)

// Counter is the cluster's replicated counter of turns.
type Counter interface {
	// Take returns the first of r.Count consecutive turns.
	Take(ctx context.Context, r TakeRequest) (from uint64, err error)
}

// TakeRequest requests turns and reports usage. A repeated request with the same Seq is counted
// once and returns the same turns.
type TakeRequest struct {
	Service string
	Count   int           // number of turns wanted; 0 only reports usage
	Served  uint64        // requests that count for autoscaling, since the last report
	Busy    uint64        // milliseconds that requests were in flight since the last report; see Allocator.AddLoad
	Worked  uint64        // milliseconds of CPU time
	Ago     time.Duration // age of Served, Busy and Worked, if they had to wait for a leader
	Seq     uint64
	// Batched lets the request wait briefly, to share a command with those of other services.
	Batched bool
}
