package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	overloadFactor = 10
	// maxInFlight limits the concurrent requests of a flood, which use about 40 KB each. Requests
	// time out before the limit is reached.
	maxInFlight  = 6000
	floodTimeout = 2 * time.Second
)

// runFlood measures the service's capacity and then sends ten times that rate without waiting for
// responses. It fails if it could not send 90% of the requests, or if throughput fell below a
// quarter of the capacity.
func runFlood(ctx context.Context, addrs []string, host string, duration time.Duration) error {
	client := &http.Client{Timeout: floodTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: maxInFlight}}
	defer client.CloseIdleConnections()
	rate := overloadFactor * measureCapacity(ctx, client, addrs[0], host, duration/20)
	if rate == 0 {
		return errors.New("no request succeeded before the flood")
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	var succeeded atomic.Int64
	inFlight, sent := make(chan struct{}, maxInFlight), 0
	for start, pace := time.Now(), time.Tick(5*time.Millisecond); time.Since(start) < duration && ctx.Err() == nil; <-pace {
		for due := int(rate * time.Since(start).Seconds()); sent < due && len(inFlight) < maxInFlight; sent++ {
			inFlight <- struct{}{}
			addr := addrs[sent%len(addrs)]
			wg.Go(func() {
				if !sendRequest(ctx, client, host, addr).Failed() {
					succeeded.Add(1)
				}
				<-inFlight
			})
		}
	}
	if want := int(rate * duration.Seconds()); sent < want*9/10 {
		return fmt.Errorf("only %d of %d requests were sent: this machine is too slow for the flood", sent, want)
	}
	if usual := rate / overloadFactor * duration.Seconds(); float64(succeeded.Load()) < usual/4 {
		return fmt.Errorf("only %d requests succeeded in time, compared with %.0f without the flood", succeeded.Load(), usual)
	}
	return nil
}

// measureCapacity returns the throughput, in requests per second, of clients that wait for each
// response.
func measureCapacity(ctx context.Context, client *http.Client, addr, host string, duration time.Duration) float64 {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	var wg sync.WaitGroup
	var succeeded atomic.Int64
	for range 48 { // enough to keep three containers busy
		wg.Go(func() {
			for ctx.Err() == nil {
				if !sendRequest(ctx, client, host, addr).Failed() {
					succeeded.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return float64(succeeded.Load()) / duration.Seconds()
}
