package api

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

// serveExecOfFirstRelease reads the first message as a node of 1.0.0 does, and reports success for what it accepts.
func serveExecOfFirstRelease(w http.ResponseWriter, r *http.Request) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer c.CloseNow()

	var first map[string]any
	_, b, _ := c.Read(r.Context())
	json.Unmarshal(b, &first)
	if first["order"] == nil && first["order_as"] == nil && first["order_at"] == nil {
		c.Close(websocket.StatusPolicyViolation, "the first message must be the request, as JSON")
		return
	}

	NewExecWriter(r.Context(), c).Send(ExecMessage{Code: new(0)})
	c.Close(websocket.StatusNormalClosure, "")
}

func TestEarlierNodeRunsNothingThatItWouldGetWrong(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(serveExecOfFirstRelease))
	defer server.Close()
	c := NewClient(server.Listener.Addr().String(), nil)

	ls := []string{"ls"}
	for name, tt := range map[string]struct {
		request ExecRequest
		want    error
	}{
		"plain":                   {ExecRequest{Command: ls}, nil},
		"no entrypoint":           {ExecRequest{Command: ls, Own: true, NoEntrypoint: true}, nil}, // it uses none
		"variable":                {ExecRequest{Command: ls, Env: []string{"A=1"}}, ErrBadRequest},
		"directory and user":      {ExecRequest{Command: ls, WorkingDir: "/srv", User: "app"}, ErrBadRequest},
		"variable and a revision": {ExecRequest{Command: ls, Env: []string{"A=1"}, Revision: 1}, ErrBadRequest},
		"no command":              {ExecRequest{Own: true}, ErrBadRequest},
	} {
		streams := ExecStreams{In: strings.NewReader("input"), Out: io.Discard, Err: io.Discard}
		if _, err := c.Exec(t.Context(), tt.request, streams); !errors.Is(err, tt.want) {
			t.Errorf("%s: err = %v, want %v", name, err, tt.want)
		}
	}
}
