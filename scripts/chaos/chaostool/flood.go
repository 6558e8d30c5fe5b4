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
	// maxInFlight requests of a flood, with some 40 KB each. Its clients give up before there are more.
	maxInFlight  = 6000
	floodTimeout = 2 * time.Second
)

// runFlood finds out how many requests are answered in a second, and then makes ten times as many,
// whether they are answered or not. It fails where it could not make nine of ten, or where
// less than a quarter of the usual number is answered.
func runFlood(ctx context.Context, addrs []string, host string, duration time.Duration) error {
	client := &http.Client{Timeout: floodTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: maxInFlight}}
	defer client.CloseIdleConnections()
	rate := overloadFactor * measureCapacity(ctx, client, addrs[0], host, duration/20)
	if rate == 0 {
		return errors.New("nothing was answered before the flood")
	}
	var all sync.WaitGroup
	defer all.Wait()
	var succeeded atomic.Int64
	inFlight, sent := make(chan struct{}, maxInFlight), 0
	for start, pace := time.Now(), time.Tick(5*time.Millisecond); time.Since(start) < duration && ctx.Err() == nil; <-pace {
		for due := int(rate * time.Since(start).Seconds()); sent < due && len(inFlight) < maxInFlight; sent++ {
			inFlight <- struct{}{}
			addr := addrs[sent%len(addrs)]
			all.Go(func() {
				if !sendRequest(ctx, client, host, addr).Failed() {
					succeeded.Add(1)
				}
				<-inFlight
			})
		}
	}
	if want := int(rate * duration.Seconds()); sent < want*9/10 {
		return fmt.Errorf("%d of %d requests were made: this machine is too slow for the flood", sent, want)
	}
	if usual := rate / overloadFactor * duration.Seconds(); float64(succeeded.Load()) < usual/4 {
		return fmt.Errorf("%d requests were answered in time, and %.0f would be without the flood", succeeded.Load(), usual)
	}
	return nil
}

// measureCapacity is how many requests a second are answered to clients that wait for their answers.
func measureCapacity(ctx context.Context, client *http.Client, addr, host string, duration time.Duration) float64 {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	var all sync.WaitGroup
	var succeeded atomic.Int64
	for range 48 { // enough to keep three containers busy
		all.Go(func() {
			for ctx.Err() == nil {
				if !sendRequest(ctx, client, host, addr).Failed() {
					succeeded.Add(1)
				}
			}
		})
	}
	all.Wait()
	return float64(succeeded.Load()) / duration.Seconds()
}
