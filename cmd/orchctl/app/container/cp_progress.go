package container

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"orch/cmd/orchctl/cli"
)

// The time between two reports of a copy's progress. A copy that ends sooner reports none.
const (
	terminalProgressInterval = time.Second
	loggedProgressInterval   = 5 * time.Second
)

// copyProgress counts the bytes that are written to it, and reports them until stop is called.
type copyProgress struct {
	bytes atomic.Int64
	stop  func()
}

// newCopyProgress takes the expected number of bytes, or 0 if that is unknown.
func newCopyProgress(w io.Writer, total int64) *copyProgress {
	done := make(chan struct{})
	var reporting sync.WaitGroup

	p := &copyProgress{stop: sync.OnceFunc(func() {
		close(done)
		reporting.Wait()
	})}
	reporting.Go(func() { p.report(w, total, done) })
	return p
}

func (p *copyProgress) Write(b []byte) (int, error) {
	p.bytes.Add(int64(len(b)))
	return len(b), nil
}

func (p *copyProgress) report(w io.Writer, total int64, done <-chan struct{}) {
	const clearLine = "\r\x1b[K"

	interval, format := loggedProgressInterval, "%s\n"
	if cli.IsTerminal(w) {
		interval, format = terminalProgressInterval, clearLine+"%s"
		defer fmt.Fprint(w, clearLine)
	}

	began := time.Now()
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		select {
		case <-done:
			return
		case <-tick.C:
			fmt.Fprintf(w, format, describeProgress(p.bytes.Load(), total, time.Since(began)))
		}
	}
}

func describeProgress(bytes, total int64, elapsed time.Duration) string {
	rate := formatSize(int64(float64(bytes) / elapsed.Seconds()))
	switch {
	case bytes == 0:
		return "copying: waiting for the first bytes"
	case total == 0:
		return fmt.Sprintf("copying: %s, %s/s", formatSize(bytes), rate)
	case bytes >= total: // the archive's headers count too
		return fmt.Sprintf("copying: %s sent, waiting for the node", formatSize(total))
	}
	return fmt.Sprintf("copying: %s of %s, %s/s", formatSize(bytes), formatSize(total), rate)
}

func formatSize(bytes int64) string { return units.BytesSize(float64(bytes)) }
