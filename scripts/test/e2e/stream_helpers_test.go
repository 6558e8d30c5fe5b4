package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/scripts/testkit/testcluster"
)

// streamService builds scripts/testkit/streamserver and returns the node flags and the spec that run it
// with the given drain timeout.
func streamService(t *testing.T, replicas int, drain time.Duration) (flags []string, yaml string) {
	t.Helper()
	dir := t.TempDir()
	binary := filepath.Join(dir, "stream")
	image := binaries.Image + "-stream-" + rand.Text() // each test removes its own
	copyProgram(t, "../../testkit/streamserver", binary)
	if binaries.Engine == "docker" {
		if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY stream /\nENTRYPOINT [\"/stream\"]\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := testcluster.Docker(t.Context(), "build", "-q", "-t", image, dir); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	}
	return []string{"--process-image=" + image + "=" + binary}, fmt.Sprintf(`name: stream
image: %s
container_port: 8080
port_base: 8500
routes: [/stream]
health: {path: /stream/health}
scale: {min: %d, max: %d}
drain: %s
%s
`, image, replicas, replicas, drain, fastRollout)
}

// echoSession is a WebSocket that exchanges messages continuously.
type echoSession struct {
	conn  *websocket.Conn
	ended chan time.Time // receives the time at which the connection failed
}

func startEchoSession(t *testing.T, ctx context.Context, c *cluster, n *testcluster.Node) *echoSession {
	t.Helper()
	conn, _, err := websocket.Dial(ctx, n.URL("/stream/socket"),
		&websocket.DialOptions{HTTPClient: &http.Client{Transport: c.HTTP.Transport}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.CloseNow() })
	x := &echoSession{conn, make(chan time.Time, 1)}
	go func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			message := fmt.Sprint(i)
			err := conn.Write(ctx, websocket.MessageText, []byte(message))
			if err == nil {
				var b []byte
				if _, b, err = conn.Read(ctx); err == nil && string(b) != message {
					err = fmt.Errorf("echo = %q, want %q", b, message)
				}
			}
			if err != nil {
				x.ended <- time.Now()
				return
			}
			<-tick.C
		}
	}()
	return x
}

// checkOpen returns nil while the session is open.
func (s *echoSession) checkOpen() error {
	select {
	case at := <-s.ended:
		s.ended <- at
		return errors.New("the WebSocket was closed")
	default:
		return nil
	}
}

// startDownload starts a slow download and returns a channel for its result.
func startDownload(c *cluster, n *testcluster.Node) <-chan error {
	ended := make(chan error, 1)
	go func() {
		resp, err := c.HTTP.Get(n.URL("/stream/download"))
		if err != nil {
			ended <- err
			return
		}
		defer resp.Body.Close()
		size, err := io.Copy(io.Discard, resp.Body)
		if err == nil && (resp.StatusCode != http.StatusOK || size != resp.ContentLength) {
			err = fmt.Errorf("%s, %d bytes", resp.Status, size)
		}
		ended <- err
	}()
	return ended
}
