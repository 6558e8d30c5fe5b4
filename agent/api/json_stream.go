package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// streamFlushDelay is how long an item of a stream may wait for others to fill a packet.
const streamFlushDelay = 20 * time.Millisecond

// StreamEnd is the last line of a stream that has failed after it began.
type StreamEnd struct {
	Error *Error `json:"error"`
}

// streamJSON writes what produce emits, one JSON object per line. An error before the first item is a
// normal error response.
func streamJSON[T any](w http.ResponseWriter, produce func(emit func(T) error) error) {
	var mu sync.Mutex
	var flush *time.Timer
	started, encoder := false, json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	w.Header().Set("Content-Type", "application/x-ndjson")

	err := produce(func(item T) error {
		mu.Lock()
		defer mu.Unlock()

		started = true
		if flush == nil {
			flush = time.AfterFunc(streamFlushDelay, func() {
				mu.Lock()
				defer mu.Unlock()
				if flush != nil { // the handler has not returned
					flush = nil
					http.NewResponseController(w).Flush() // the next write fails too
				}
			})
		}

		return encoder.Encode(item)
	})

	mu.Lock()
	defer mu.Unlock()

	flush = nil
	if err != nil && !started {
		writeError(w, err)
	} else if err != nil {
		e, _ := EncodeError(err)
		encoder.Encode(StreamEnd{e}) // fails only if the client has disconnected
	}
}

// readJSONStream calls each for every item that streamJSON has written.
func readJSONStream[T any](ctx context.Context, c *Client, path string, each func(T) error) error {
	return requestJSONStream(ctx, c, http.MethodGet, path, nil, each)
}

func requestJSONStream[T any](ctx context.Context, c *Client, method, path string, body []byte, each func(T) error) error {
	r, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer r.Close()

	for lines := bufio.NewReader(r); ; {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF && len(line) == 0 {
			return nil
		}

		var item T
		var end StreamEnd
		if bytes.HasPrefix(line, []byte(`{"error":{`)) && json.Unmarshal(line, &end) == nil {
			return end.Error
		}
		if err = cmp.Or(err, json.Unmarshal(line, &item)); err != nil {
			return fmt.Errorf("read response from %s: %w", c.name, cmp.Or(ctx.Err(), err))
		}
		if err := each(item); err != nil {
			return err
		}
	}
}
