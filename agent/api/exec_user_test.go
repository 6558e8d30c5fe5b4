package api

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

func TestOlderNodeDoesNotIgnoreTheUserOfExec(t *testing.T) {
	// This is how released nodes read the first message.
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer c.CloseNow()
		var first struct{ Order *struct{} }
		if _, b, err := c.Read(r.Context()); err != nil || json.Unmarshal(b, &first) != nil || first.Order == nil {
			c.Close(websocket.StatusPolicyViolation, "the first message must be the request, as JSON")
			return
		}
		c.Write(r.Context(), websocket.MessageText, []byte(`{"code": 0}`))
	}))
	defer old.Close()
	c := NewClient(old.Listener.Addr().String(), nil)
	req, streams := ExecRequest{Service: "db", Command: []string{"id"}}, ExecStreams{Out: io.Discard, Err: io.Discard}
	if _, err := c.Exec(t.Context(), req, streams); err != nil {
		t.Errorf("without a user: %v", err)
	}
	req.User = "postgres"
	if _, err := c.Exec(t.Context(), req, streams); err == nil || !strings.Contains(err.Error(), "too old for -u") {
		t.Errorf("with a user: error = %v, want a refusal", err)
	}
}
