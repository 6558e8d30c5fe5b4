package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/scripts/local"
	"orch/scripts/testcluster"
)

// streamService is the flags of nodes that run a service whose requests last, and its spec. It gives
// connections drain.
func streamService(t *testing.T, rows int, drain time.Duration) (flags []string, yaml string) {
	t.Helper()
	dir := t.TempDir()
	binary, image := filepath.Join(dir, "talk"), binaries.Image+"-talk"
	build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "../streamserver")
	build.Env = local.Static()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if binaries.Engine == "docker" {
		if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY talk /\nENTRYPOINT [\"/talk\"]\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := testcluster.Docker(t.Context(), "build", "-q", "-t", image, dir); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	}
	return []string{"--process-image=" + image + "=" + binary}, fmt.Sprintf(`name: talk
image: %s
container_port: 8080
port_base: 8500
routes: [/talk]
health: {path: /talk/health}
scale: {min: %d, max: %d}
drain: %s
%s
`, image, rows, rows, drain, fastRollout)
}

// echoSession is a WebSocket that somebody talks over all the time.
type echoSession struct {
	conn  *websocket.Conn
	ended chan time.Time // when the other side was silent
}

func startEchoSession(t *testing.T, ctx context.Context, c *testcluster.Cluster, n *testcluster.Node) *echoSession {
	t.Helper()
	conn, _, err := websocket.Dial(ctx, n.URL("/talk/socket"), &websocket.DialOptions{HTTPClient: &http.Client{Transport: c.HTTP.Transport}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.CloseNow() })
	x := &echoSession{conn, make(chan time.Time, 1)}
	go func() {
		for i := 0; ; i++ {
			message := fmt.Sprint(i)
			err := conn.Write(ctx, websocket.MessageText, []byte(message))
			if err == nil {
				var b []byte
				if _, b, err = conn.Read(ctx); err == nil && string(b) != message {
					err = fmt.Errorf("%q for %q", b, message)
				}
			}
			if err != nil {
				x.ended <- time.Now()
				return
			}
			<-time.After(20 * time.Millisecond)
		}
	}()
	return x
}

// checkOpen is nil while it goes on.
func (x *echoSession) checkOpen() error {
	select {
	case at := <-x.ended:
		x.ended <- at
		return errors.New("the WebSocket was cut off")
	default:
		return nil
	}
}

// startDownload begins a slow one, and says how it has ended.
func startDownload(c *testcluster.Cluster, n *testcluster.Node) <-chan error {
	ended := make(chan error, 1)
	go func() {
		resp, err := c.HTTP.Get(n.URL("/talk/download"))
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
