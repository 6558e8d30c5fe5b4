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
)

func (c *Client) stream(ctx context.Context, path string, w io.Writer) error {
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil && ctx.Err() == nil {
		return fmt.Errorf("read response from %s: %w", c.name, err)
	}
	return nil
}

// upload sends body through a pipe, because net/http would wait for a Read that blocks even
// after ctx has ended.
func (c *Client) upload(ctx context.Context, method, path string, body io.Reader, out any) error {
	r, w := io.Pipe()
	defer r.Close()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
	go func() {
		_, err := io.Copy(w, body)
		w.CloseWithError(err)
	}()
	return c.exchange(ctx, method, path, r, out)
}

// ErrorTrailer carries the Error that ended an export after its first byte.
const ErrorTrailer = "Orch-Error"

// download copies an archive or a dump to w, and returns the error in its trailer.
func (c *Client) download(ctx context.Context, path string, w io.Writer) error {
	resp, err := c.volumeRequest(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("copy the archive from %s: %w", c.name, err)
	}
	if text := resp.Trailer.Get(ErrorTrailer); text != "" {
		e := &Error{Code: "internal", Message: text}
		json.Unmarshal([]byte(text), e) // otherwise the text itself is the message
		return e
	}
	return nil
}

// StreamEnd is the last line of a stream that has failed after it began.
type StreamEnd struct {
	Error *Error `json:"error"`
}

// readJSONStream calls each for every item of a stream with one JSON object per line.
func readJSONStream[T any](ctx context.Context, c *Client, path string, each func(T) error) error {
	return requestJSONStream(ctx, c, http.MethodGet, path, nil, each)
}

func requestJSONStream[T any](ctx context.Context, c *Client, method, path string, body []byte, each func(T) error) error {
	r, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer r.Close()
	return decodeStream(ctx, c, r, decodeJSON[T], each)
}

func decodeJSON[T any](line []byte) (item T, err error) {
	err = json.Unmarshal(line, &item)
	return item, err
}

// streamBufferSize is the most that one read takes from a stream.
const streamBufferSize = 64 << 10

// decodeStream calls each for the item in every line. decode gets whole lines, and must not keep them.
func decodeStream[T any](ctx context.Context, c *Client, r io.Reader, decode func([]byte) (T, error),
	each func(T) error) error {
	for lines := bufio.NewReaderSize(r, streamBufferSize); ; {
		line, err := readLine(lines)
		if err == io.EOF && len(line) == 0 {
			return nil
		}

		if bytes.HasPrefix(line, []byte(`{"error":{`)) {
			if end, err := decodeJSON[StreamEnd](line); err == nil {
				return end.Error
			}
		}

		var item T
		if err == nil {
			item, err = decode(line)
		}
		if err != nil {
			return fmt.Errorf("read response from %s: %w", c.name, cmp.Or(ctx.Err(), err))
		}
		if err := each(item); err != nil {
			return err
		}
	}
}

// readLine is ReadBytes, but copies only a line that exceeds the buffer.
func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if err != bufio.ErrBufferFull {
		return line, err
	}

	line = bytes.Clone(line)
	rest, err := r.ReadBytes('\n')
	return append(line, rest...), err
}

// openStream asks a node to switch a connection to another protocol. ctx bounds only the request.
func openStream[S io.ReadWriteCloser](ctx context.Context, c *Client, path, protocol string) (none S, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+path, nil)
	if err != nil {
		return none, fmt.Errorf("request to %s: %w", c.name, err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)
	resp, err := c.http.Do(req)
	if err != nil {
		return none, fmt.Errorf("%w from %s: %w", ErrUnreachable, c.name, err)
	}
	if stream, ok := resp.Body.(S); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return stream, nil
	}
	return none, DecodeError(resp.StatusCode, readErrorBody(resp))
}
