package export

import (
	"io"
	"testing"
)

func TestProgressSaysWhatIsStoredAndWhatIsLeft(t *testing.T) {
	var s Service
	step := &exportStep{what: "storing image shop:1", size: 4096, left: 2}
	s.step.Store(step)

	write := step.counting(func(w io.Writer) error {
		_, err := w.Write(make([]byte, 1024))
		return err
	})
	for range 2 { // as after a locked repository
		if err := write(io.Discard); err != nil {
			t.Fatal(err)
		}
	}

	const want = "storing image shop:1, 1KiB of 4KiB; images and mounts left after it: 2"
	if got := s.ExportProgress(t.Context()); got != want {
		t.Errorf("progress = %q, want %q", got, want)
	}
}
