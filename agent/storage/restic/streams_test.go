package restic

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"
)

func TestStreamIsStoredWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	r, content := newRepository(t), bytes.Repeat([]byte("content\n"), 100_000)
	stream := Stream{At: time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC), Tags: []string{"index=7"}}
	store := func(r Repository, end error) (string, error) {
		return r.StoreStream(t.Context(), "export.json", "c1", stream, func(w io.Writer) error {
			_, err := w.Write(content)
			return errors.Join(err, end)
		})
	}
	if _, err := store(r, io.ErrUnexpectedEOF); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("error = %v, want that of the source", err)
	}
	id, err := store(r, nil)
	must(t, err)

	r.ReadOnly = true
	if _, err := store(r, nil); err == nil {
		t.Error("a read-only repository has stored a stream")
	}
	inventory, err := r.Inventory(t.Context(), "")
	must(t, err)
	if s := inventory.Streams; len(s) != 1 || s[0].ID[:ShortID] != id || !s[0].Has("export.json", "c1") || !s[0].At.Equal(stream.At) || s[0].Values("index")[0] != "7" {
		t.Fatalf("streams = %+v, want only %s, with its time and tags", s, id)
	}
	var read bytes.Buffer
	must(t, r.ReadStream(t.Context(), id, "export.json", func(r io.Reader) error { _, err := read.ReadFrom(r); return err }))
	if !bytes.Equal(read.Bytes(), content) {
		t.Errorf("read %d bytes, want the %d that were stored", read.Len(), len(content))
	}
	if err := r.ReadStream(t.Context(), id, "export.json", func(io.Reader) error { return os.ErrInvalid }); !errors.Is(err, os.ErrInvalid) {
		t.Errorf("error = %v, want that of the reader", err)
	}
	if err := r.ReadStream(t.Context(), id, "other.json", func(io.Reader) error { return nil }); err == nil {
		t.Error("a missing file was read")
	}
}
