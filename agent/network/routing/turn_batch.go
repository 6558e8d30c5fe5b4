package routing

import (
	"context"
	"fmt"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/proxy/turns"
)

const (
	// batchDelay is how long a batch waits for more entries. The proxy reports all services at the same moment.
	batchDelay = 5 * time.Millisecond
	// maxBatchEntries keeps a batch within fsm.MaxCommand.
	maxBatchEntries = 200
)

// turnBatch is the requests of several services that share a command. The caller that adds the first
// entry sends it.
type turnBatch struct {
	entries []fsm.TurnEntry
	sampled []time.Time   // when the counts of each entry were taken
	done    chan struct{} // closed when the fields below are set

	grants    []fsm.TurnGrant
	err       error
	abandoned bool // it failed because its sender's context ended
}

// takeInBatch is Take for a request that may share its command.
func (t *TurnSource) takeInBatch(ctx context.Context, r turns.TakeRequest) (uint64, error) {
	for ctx.Err() == nil {
		batch, position := t.addToBatch(r)
		if position == 0 {
			batch.grants, batch.err = t.sendBatch(ctx, batch)
			batch.abandoned = batch.err != nil && ctx.Err() != nil
			close(batch.done)
		}

		select {
		case <-batch.done:
		case <-ctx.Done():
			return 0, ctx.Err()
		}

		if !batch.abandoned {
			return batch.result(position)
		}
	}

	return 0, ctx.Err()
}

func (b *turnBatch) result(position int) (uint64, error) {
	if b.err != nil {
		return 0, b.err
	}
	if b.grants[position].Refused {
		return 0, fmt.Errorf("take turns for %s: %w", b.entries[position].Service, fsm.ErrStale)
	}
	return b.grants[position].From, nil
}

func (t *TurnSource) addToBatch(r turns.TakeRequest) (batch *turnBatch, position int) {
	t.batchMu.Lock()
	defer t.batchMu.Unlock()

	if t.openBatch == nil || len(t.openBatch.entries) == maxBatchEntries {
		t.openBatch = &turnBatch{done: make(chan struct{})}
	}

	batch = t.openBatch
	batch.entries = append(batch.entries, fsm.TurnEntry{
		Service: r.Service, Seq: r.Seq, Count: uint32(r.Count),
		Served: r.Served, Busy: r.Busy, Worked: r.Worked,
	})
	batch.sampled = append(batch.sampled, time.Now().Add(-r.Ago))
	return batch, len(batch.entries) - 1
}

// sendBatch leaves the batch open until the previous one has ended, so a slow disk gets fewer commands.
func (t *TurnSource) sendBatch(ctx context.Context, batch *turnBatch) ([]fsm.TurnGrant, error) {
	select {
	case t.batchSlot <- struct{}{}:
		defer func() { <-t.batchSlot }()
		backoff.Sleep(ctx, batchDelay)
	case <-ctx.Done():
	}

	t.batchMu.Lock()
	if t.openBatch == batch {
		t.openBatch = nil
	}
	t.batchMu.Unlock()

	if err := ctx.Err(); err != nil {
		return nil, err
	}

	for i, at := range batch.sampled {
		batch.entries[i].Ago = uint32(time.Since(at) / time.Second)
	}
	return t.proposeBatch(ctx, batch.entries)
}

func (t *TurnSource) proposeBatch(ctx context.Context, entries []fsm.TurnEntry) ([]fsm.TurnGrant, error) {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()

	c := fsm.TakeTurnBatch{Node: t.node, Epoch: t.epoch.Load(), Entries: entries}
	result, err := t.propose(ctx, c)
	if err != nil {
		return nil, err
	}

	grants, _ := result.([]fsm.TurnGrant)
	if len(grants) != len(entries) {
		return nil, fmt.Errorf("take turns: expected %d results from the leader, got %v", len(entries), result)
	}

	for i, grant := range grants {
		if grant.Refused {
			t.skipEarlierEpoch(entries[i].Service, c.Epoch)
		}
	}

	return grants, nil
}
