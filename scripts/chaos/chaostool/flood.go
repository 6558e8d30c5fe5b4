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
	tooMuch = 10
	// maxWaiting requests of a flood, with some 40 KB each. Its clients give up before there are more.
	maxWaiting    = 6000
	floodPatience = 2 * time.Second
)

// flood finds out how many requests are answered in a second, and then makes ten times as many,
// whether they are answered or not. It fails where it could not make nine of ten, or where
// less than a quarter of the usual number is answered.
func flood(ctx context.Context, addrs []string, host string, lasts time.Duration) error {
	client := &http.Client{Timeout: floodPatience, Transport: &http.Transport{MaxIdleConnsPerHost: maxWaiting}}
	defer client.CloseIdleConnections()
	rate := tooMuch * capacity(ctx, client, addrs[0], host, lasts/20)
	if rate == 0 {
		return errors.New("nothing was answered before the flood")
	}
	var all sync.WaitGroup
	defer all.Wait()
	var answered atomic.Int64
	waiting, made := make(chan struct{}, maxWaiting), 0
	for began, pace := time.Now(), time.Tick(5*time.Millisecond); time.Since(began) < lasts && ctx.Err() == nil; <-pace {
		for due := int(rate * time.Since(began).Seconds()); made < due && len(waiting) < maxWaiting; made++ {
			waiting <- struct{}{}
			addr := addrs[made%len(addrs)]
			all.Go(func() {
				if !ask(ctx, client, host, addr).Failed() {
					answered.Add(1)
				}
				<-waiting
			})
		}
	}
	if want := int(rate * lasts.Seconds()); made < want*9/10 {
		return fmt.Errorf("%d of %d requests were made: this machine is too slow for the flood", made, want)
	}
	if usual := rate / tooMuch * lasts.Seconds(); float64(answered.Load()) < usual/4 {
		return fmt.Errorf("%d requests were answered in time, and %.0f would be without the flood", answered.Load(), usual)
	}
	return nil
}

// capacity is how many requests a second are answered to clients that wait for their answers.
func capacity(ctx context.Context, client *http.Client, addr, host string, span time.Duration) float64 {
	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	var all sync.WaitGroup
	var answered atomic.Int64
	for range 48 { // enough to keep three containers busy
		all.Go(func() {
			for ctx.Err() == nil {
				if !ask(ctx, client, host, addr).Failed() {
					answered.Add(1)
				}
			}
		})
	}
	all.Wait()
	return float64(answered.Load()) / span.Seconds()
}
