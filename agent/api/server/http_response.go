package server

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/lib/batch"
	"orch/fsm"
)

func reply(w http.ResponseWriter, body any, err error) {
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// writeError writes err as a JSON error response.
func writeError(w http.ResponseWriter, err error) {
	e, status := api.EncodeError(err)
	if errors.Is(err, api.ErrNoLeader) {
		w.Header().Set("Retry-After", "1")
	}
	writeJSON(w, status, map[string]*api.Error{"error": e})
}

// levelError refuses a feature, named in the plural, that needs a higher state level.
func levelError(v *fsm.State, feature string, level int) error {
	return fmt.Errorf("%w: %s need state level %d, and the cluster is at level %d: run 'orchctl upgrade' to see what is missing, then 'orchctl upgrade --finish'",
		fsm.ErrLevel, feature, level, v.AtLevel())
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

// writeCompressedJSON is for large responses that orchctl polls, possibly over a slow link.
func writeCompressedJSON(w http.ResponseWriter, r *http.Request, body any) {
	if r.Header.Get("Accept-Encoding") != "gzip" {
		writeJSON(w, http.StatusOK, body)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Encoding", "gzip")
	compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	defer compressed.Close()
	json.NewEncoder(compressed).Encode(body) // fails only if the client has disconnected
}

// streamJSON writes what produce emits, one JSON object per line. An error before the first item is a
// normal error response.
func streamJSON[T any](w http.ResponseWriter, produce func(emit func(T) error) error) {
	streamItems(w, "application/x-ndjson", newJSONEncoder[T], produce)
}

func newJSONEncoder[T any](w io.Writer) (encode func(T) error) {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return func(item T) error { return encoder.Encode(item) }
}

// streamItems is streamJSON for any format that has an item in each line.
func streamItems[T any](w http.ResponseWriter, contentType string, newEncoder func(io.Writer) func(T) error,
	produce func(emit func(T) error) error) {
	w.Header().Set("Content-Type", contentType)
	out := newBatchWriter(w)
	defer out.Flush() // fails only if the client has disconnected

	var mu sync.Mutex
	started, encode := false, newEncoder(out)
	err := produce(func(item T) error {
		mu.Lock()
		defer mu.Unlock()
		started = true
		return encode(item)
	})

	mu.Lock()
	defer mu.Unlock()

	if err != nil && !started {
		writeError(w, err)
	} else if err != nil {
		e, _ := api.EncodeError(err)
		newJSONEncoder[api.StreamEnd](out)(api.StreamEnd{Error: e}) // fails only if the client has disconnected
	}
}

// newBatchWriter returns a writer that the handler must flush before it returns.
func newBatchWriter(w http.ResponseWriter) *batch.Writer {
	return batch.NewWriter(&flushWriter{w, http.NewResponseController(w)})
}

// flushWriter flushes after every write.
type flushWriter struct {
	http.ResponseWriter
	c *http.ResponseController
}

func (f *flushWriter) Write(p []byte) (int, error) {
	n, err := f.ResponseWriter.Write(p)
	if err == nil {
		err = f.c.Flush()
	}
	return n, err
}

// trackingWriter records whether the response body has been started.
type trackingWriter struct {
	http.ResponseWriter
	started bool
}

func (w *trackingWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}

// switchProtocols tells the client that a hijacked connection now carries another protocol.
func switchProtocols(conn net.Conn, protocol string) error {
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	_, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+protocol+"\r\n\r\n")
	return err
}
