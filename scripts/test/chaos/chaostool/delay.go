package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/florianl/go-nfqueue/v2"
)

// delayPackets delays each packet that iptables sends to queue 0 by a random time, which also
// reorders packets. The caller must wait for "ready" on stdout before it sends packets to the
// queue.
func delayPackets(ctx context.Context, meanText, jitterText string, stdout io.Writer) error {
	mean, err := time.ParseDuration(meanText)
	jitter, err2 := time.ParseDuration(jitterText)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	queue, err := nfqueue.Open(&nfqueue.Config{MaxQueueLen: 1 << 14, Copymode: nfqueue.NfQnlCopyMeta, Flags: nfqueue.NfQaCfgFlagGSO})
	if err != nil {
		return fmt.Errorf("open packet queue: %w", err)
	}
	defer queue.Close()
	hold := func(a nfqueue.Attribute) int {
		time.AfterFunc(mean-jitter+rand.N(2*jitter.Abs()+1), func() { queue.SetVerdict(*a.PacketID, nfqueue.NfAccept) })
		return 0
	}
	ignoreError := func(error) int { return 0 } // the sender retransmits a lost packet
	if err := queue.RegisterWithErrorFunc(ctx, hold, ignoreError); err != nil {
		return fmt.Errorf("read packet queue: %w", err)
	}
	fmt.Fprintln(stdout, "ready")
	<-ctx.Done()
	return nil
}
