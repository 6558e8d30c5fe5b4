package batch

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestWritesAreCombinedAndArriveWithoutAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := make(chan string, 10)
		w := NewWriter(writerFunc(func(p []byte) (int, error) {
			writes <- string(p)
			return len(p), nil
		}))

		began := time.Now()
		io.WriteString(w, "a")
		io.WriteString(w, "b")
		first := <-writes
		io.WriteString(w, "c")

		got := []string{first, <-writes}
		if !slices.Equal(got, []string{"ab", "c"}) || time.Since(began) != 2*Delay {
			t.Errorf("writes = %q after %s, want ab and c, each after %s", got, time.Since(began), Delay)
		}
	})
}

func TestFailureInTheBackgroundIsReturnedByTheNextWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWriter(writerFunc(func([]byte) (int, error) { return 0, io.ErrClosedPipe }))
		io.WriteString(w, "a")
		time.Sleep(2 * Delay)
		if _, err := io.WriteString(w, "b"); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("error = %v, want that of the first write", err)
		}
	})
}
