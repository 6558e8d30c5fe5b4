package await

import (
	"io"
	"sync"
	"time"

	"orch/cmd/orchctl/cli"
)

// stepDelay is how long a step may take without a report.
const stepDelay = 4 * time.Second

// Step reports a step that blocks, such as a transfer, until done is called. It takes the place of the reports of the
// step's requests. Another goroutine calls describe.
func Step(session *cli.Session, describe func() string) (done func()) {
	resume, stop := session.Requests.Mute(), Report(session, describe)
	return sync.OnceFunc(func() {
		stop()
		resume()
	})
}

// StepNamed is Step with a fixed text.
func StepNamed(session *cli.Session, text string) (done func()) {
	return Step(session, func() string { return text })
}

// StepWithOutput is StepNamed for a step that prints meanwhile. A status line would mix with that output.
func StepWithOutput(session *cli.Session, text string) (done func()) {
	plain := *session
	plain.Stdout = io.Discard // not a terminal
	return StepNamed(&plain, text)
}

// Report shows what describe returns, from stepDelay on and until done is called. It skips an empty text.
func Report(session *cli.Session, describe func() string) (done func()) {
	progress := newProgressWithStatus(session)
	stop := make(chan struct{})

	var reporting sync.WaitGroup
	reporting.Go(func() {
		defer progress.erase()
		for delay := stepDelay; ; delay = time.Second {
			select {
			case <-stop:
				return
			case <-time.After(delay):
			}
			if text := describe(); text != "" {
				progress.Show(text)
			}
		}
	})

	return func() {
		close(stop)
		reporting.Wait()
	}
}
