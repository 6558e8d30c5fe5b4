package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"orch/scripts/bench/load/arrivals"
	"orch/scripts/testkit/testcluster"
)

// injectFault gives the first container one of the faults of its server. A replacement does not inherit it.
func injectFault(fault string) action { return runInContainer("touch /dev/shm/" + fault) }

// runInContainer runs a shell script in the first container.
func runInContainer(script string) action {
	return func(ctx context.Context, t *trial) error {
		id, err := testcluster.ContainerID(ctx, t.rows[0])
		if err != nil {
			return err
		}

		_, err = testcluster.Docker(ctx, "exec", id, "sh", "-c", script)
		return err
	}
}

// updateService replaces all containers by changing a variable.
func updateService(ctx context.Context, t *trial) error {
	t.version++
	if err := t.writeOverride(); err != nil {
		return err
	}

	arrivals.SleepUntil(ctx, t.start, leadTime)
	if err := t.apply(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "%s on %s behind %s: %v\n", t.name, t.server, t.proxy.name, err)
		t.addNote("the update failed")
		return ctx.Err()
	}

	ended := time.Since(t.start)
	t.addNote("updated in %s", formatDuration(ended-leadTime, "-"))
	if period, _ := findPhase(t.phases, scored); !period.contains(ended) {
		t.addNote("the traffic ended first")
	}
	return nil
}

// openWebSockets opens idle WebSockets, and stops at the first that is refused.
func openWebSockets(count int) action {
	return func(ctx context.Context, t *trial) error {
		options := &websocket.DialOptions{HTTPClient: t.client, Host: t.host()}
		opened := 0
		for ; opened < count; opened++ {
			conn, _, err := websocket.Dial(ctx, t.nodeURL(opened)+"/socket", options)
			if err != nil {
				break
			}
			context.AfterFunc(ctx, func() { conn.CloseNow() })
		}

		t.addNote("%d of %d sockets opened", opened, count)
		return nil
	}
}

// A slow upload sends 50 kB a second.
const (
	uploadChunk = 5000
	uploadPause = 100 * time.Millisecond
)

// uploadSlowly sends concurrent uploads that each last for length.
func uploadSlowly(count int, length time.Duration) action {
	return func(ctx context.Context, t *trial) error {
		client := &http.Client{Transport: t.client.Transport, Timeout: length + clientTimeout}
		size := int64(length/uploadPause) * uploadChunk

		var succeeded atomic.Int64
		var uploads sync.WaitGroup
		for node := range count {
			uploads.Go(func() {
				upload := request{node: node, method: http.MethodPost, body: slowBody{ctx}, size: size}
				if t.send(ctx, client, upload) == nil {
					succeeded.Add(1)
				}
			})
		}
		uploads.Wait()

		t.addNote("%d of %d uploads succeeded", succeeded.Load(), count)
		return nil
	}
}

// downloadSlowly reads concurrent downloads of /large at 3 MB a second.
func downloadSlowly(count int) action {
	return func(ctx context.Context, t *trial) error {
		var succeeded atomic.Int64
		var downloads sync.WaitGroup
		for node := range count {
			downloads.Go(func() {
				if t.download(ctx, node) == nil {
					succeeded.Add(1)
				}
			})
		}
		downloads.Wait()

		t.addNote("%d of %d downloads succeeded", succeeded.Load(), count)
		return nil
	}
}

func (t *trial) download(ctx context.Context, node int) error {
	const chunk, pause = 300_000, 100 * time.Millisecond
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.nodeURL(node)+"/large", nil)
	if err != nil {
		return err
	}
	req.Host = t.host()

	resp, err := t.client.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", resp.Status)
	}

	for left := resp.ContentLength; left > 0; left -= chunk {
		if _, err := io.CopyN(io.Discard, resp.Body, min(left, chunk)); err != nil {
			return err
		}
		arrivals.SleepUntil(ctx, time.Now(), pause)
	}
	return nil
}

// slowBody is an endless stream of zeros at the rate of a slow upload.
type slowBody struct{ ctx context.Context }

func (b slowBody) Read(p []byte) (int, error) {
	size := min(len(p), uploadChunk)
	arrivals.SleepUntil(b.ctx, time.Now(), uploadPause*time.Duration(size)/uploadChunk)
	clear(p[:size])
	return size, b.ctx.Err()
}
