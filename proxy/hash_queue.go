package proxy

import (
	"context"
	"hash/maphash"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	hashShards      = 64
	maxHashWaiters  = 256 // for each shard; more than the streams of one HTTP/2 connection
	maxHashWait     = 10 * time.Second
	coresPerHashRun = 4
)

var errHashingBusy = &localResponse{
	status: http.StatusServiceUnavailable, message: "too many passwords are being checked; try again in a moment", limit: limitHashing,
}

// hashQueue bounds the CPU time that a node spends on password hashes. Clients are spread over
// shards that take turns, so one that sends many passwords does not lock the others out.
type hashQueue struct {
	seed    maphash.Seed
	running chan struct{}
	shards  [hashShards]hashShard
}

type hashShard struct {
	waiters atomic.Int32
	first   chan struct{} // held by the waiter that is next
}

func newHashQueue() *hashQueue {
	q := &hashQueue{seed: maphash.MakeSeed(), running: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/coresPerHashRun))}
	for i := range q.shards {
		q.shards[i].first = make(chan struct{}, 1)
	}
	return q
}

func (q *hashQueue) shardOf(client clientKey) *hashShard {
	return &q.shards[maphash.Comparable(q.seed, client)%hashShards]
}

// run calls hash when it is the client's turn, unless needed returns false after a wait.
func (q *hashQueue) run(ctx context.Context, client clientKey, needed func() bool, hash func()) error {
	shard := q.shardOf(client)
	defer shard.waiters.Add(-1)
	if shard.waiters.Add(1) > maxHashWaiters {
		return errHashingBusy
	}

	timeout := time.After(maxHashWait)
	for _, semaphore := range [...]chan struct{}{shard.first, q.running} {
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
		case <-timeout:
			return errHashingBusy
		case <-ctx.Done():
			return errClientGone
		}

		if !needed() {
			return nil
		}
	}

	hash()
	return nil
}
