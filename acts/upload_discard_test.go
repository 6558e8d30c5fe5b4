package acts

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestRejectionReachesClientThatIsStillWriting uses a client that reads only after it has written
// its whole body, as Python's http.client does.
func TestRejectionReachesClientThatIsStillWriting(t *testing.T) {
	addr := strings.TrimPrefix(startService(t, t.TempDir()).URL, "http://")
	body := strings.Repeat(" ", 30<<20)
	for name, c := range map[string]struct {
		rest   string
		status int
	}{
		"with a length":   {fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body), 413},
		"in chunks":       {fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body), 413},
		"of another type": {fmt.Sprintf("Content-Type: image/png\r\nContent-Length: %d\r\n\r\n%s", len(body), body), 415},
		"waiting for 100": {fmt.Sprintf("Expect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(body)), 413},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(time.Minute))
			if _, err := io.WriteString(conn, "POST /api/v1/acts HTTP/1.1\r\nHost: h\r\n"+c.rest); err != nil {
				t.Fatalf("writing the request: %v", err)
			}
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.StatusCode != c.status {
				t.Errorf("status = %d, want %d", resp.StatusCode, c.status)
			}
		})
	}
}
