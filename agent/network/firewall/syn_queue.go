package firewall

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/florianl/go-nfqueue/v2"
	"golang.org/x/sys/unix"
)

const (
	// maxQueuedSYNs limits the connection attempts that wait for a verdict. Further ones pass
	// unchecked, as do all while no process reads the queue.
	maxQueuedSYNs = 1024
	// synHeaderBytes covers the longest IPv4 header and the TCP ports.
	synHeaderBytes = 64
	// verdictTimeout bounds a write to the kernel.
	verdictTimeout = time.Second
)

// synQueue reads SYN packets from a netfilter queue, and marks those that must be refused.
type synQueue struct {
	number  uint16
	prepare func(ctx context.Context, from, to netip.AddrPort) bool

	stop   func() // nil while the queue is closed
	failed atomic.Bool

	mu       sync.Mutex
	pending  map[connectionAttempt]bool
	verdicts sync.WaitGroup
}

type connectionAttempt struct{ from, to netip.AddrPort }

// open starts reading the queue, unless it is already being read.
func (q *synQueue) open(ctx context.Context) error {
	if q.failed.Swap(false) {
		q.close()
	}

	if q.stop != nil {
		return nil
	}

	queue, err := nfqueue.Open(&nfqueue.Config{
		NfQueue: q.number, MaxQueueLen: maxQueuedSYNs, MaxPacketLen: synHeaderBytes, Copymode: nfqueue.NfQnlCopyPacket,
		Flags: nfqueue.NfQaCfgFlagFailOpen, WriteTimeout: verdictTimeout,
	})
	if err != nil {
		return fmt.Errorf("open netfilter queue %d: %w", q.number, err)
	}

	q.pending = map[connectionAttempt]bool{}
	ctx, stopPreparing := context.WithCancel(ctx)
	readCtx, stopReading := context.WithCancel(context.WithoutCancel(ctx))
	q.stop = func() { // the kernel drops the packets that have no verdict when reading stops
		q.mu.Lock()
		stopPreparing()
		q.mu.Unlock()
		q.verdicts.Wait()
		stopReading()
		queue.Close()
	}

	err = queue.RegisterWithErrorFunc(readCtx, func(a nfqueue.Attribute) int {
		if a.PacketID != nil && a.Payload != nil {
			q.handle(ctx, queue, *a.PacketID, *a.Payload, a.Mark != nil && *a.Mark == refusedMark)
		}
		return 0
	}, func(err error) int {
		// ENOBUFS follows a burst, and ENOENT a verdict for a packet that the kernel has dropped.
		if errors.Is(err, unix.ENOBUFS) || errors.Is(err, unix.ENOENT) {
			return 0
		}
		q.failed.Store(true)
		return 1
	})
	if err != nil {
		q.close()
		return fmt.Errorf("open netfilter queue %d: %w", q.number, err)
	}

	return nil
}

func (q *synQueue) close() {
	if q.stop != nil {
		q.stop()
		q.stop = nil
		q.failed.Store(false)
	}
}

// handle gives one packet its verdict, without blocking. If that fails, the client repeats its SYN.
// A packet is marked as refused already if rules that may lag behind the state have not allowed it.
func (q *synQueue) handle(ctx context.Context, queue *nfqueue.Nfqueue, id uint32, packet []byte, marked bool) {
	attempt, ok := parseSYN(packet)
	q.mu.Lock()
	defer q.mu.Unlock()

	switch {
	case !ok || ctx.Err() != nil:
		queue.SetVerdict(id, nfqueue.NfAccept)
		return
	case q.pending[attempt]: // a retransmission
		queue.SetVerdict(id, nfqueue.NfDrop)
		return
	}

	q.pending[attempt] = true
	q.verdicts.Go(func() {
		var options []nfqueue.VerdictOption
		if !q.prepare(ctx, attempt.from, attempt.to) {
			options = append(options, nfqueue.WithMark(refusedMark))
		} else if marked {
			options = append(options, nfqueue.WithMark(0))
		}

		q.mu.Lock()
		defer q.mu.Unlock()

		delete(q.pending, attempt)
		queue.SetVerdictWithOption(id, nfqueue.NfAccept, options...)
	})
}

// parseSYN returns the addresses of an IPv4 packet that carries TCP (RFC 791, RFC 9293).
func parseSYN(packet []byte) (attempt connectionAttempt, ok bool) {
	const minHeader, portBytes = 20, 4
	if len(packet) < minHeader || packet[0]>>4 != 4 || packet[9] != unix.IPPROTO_TCP {
		return attempt, false
	}
	header := int(packet[0]&0xf) * 4
	if header < minHeader || len(packet) < header+portBytes {
		return attempt, false
	}
	return connectionAttempt{
		from: netip.AddrPortFrom(netip.AddrFrom4([4]byte(packet[12:16])), binary.BigEndian.Uint16(packet[header:])),
		to:   netip.AddrPortFrom(netip.AddrFrom4([4]byte(packet[16:20])), binary.BigEndian.Uint16(packet[header+2:])),
	}, true
}
