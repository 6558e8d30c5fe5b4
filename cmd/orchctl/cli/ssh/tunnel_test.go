package ssh

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// replaceSSH puts a script in the place of ssh. `make test-setup` uses the real one.
func replaceSSH(t testing.TB, script string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/bash\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestDialReportsWhySSHFailed(t *testing.T) {
	replaceSSH(t, "echo 'Host key verification failed.' >&2; exit 255")
	_, err := Route{"root@a", "127.0.0.1:7480"}.Dial(t.Context(), &tls.Config{ServerName: "a"})
	if err == nil || !strings.Contains(err.Error(), "root@a: Host key verification failed.") {
		t.Errorf("error = %v, want ssh's message", err)
	}
}

func TestDialDeliversTheWholeResponse(t *testing.T) {
	replaceSSH(t, `addr=${*: -3:1}; exec 3<>"/dev/tcp/${addr/://}"; cat <&0 >&3 2>&- & exec cat <&3`)
	body := strings.Repeat("x", 1<<20)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) }))
	defer server.Close()
	config := server.Client().Transport.(*http.Transport).TLSClientConfig
	config.ServerName = "127.0.0.1"
	conn, err := Route{"a", server.Listener.Addr().String()}.Dial(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
	if got, err := io.ReadAll(conn); err != nil || !strings.HasSuffix(string(got), body) {
		t.Errorf("read %d bytes, %v, want a body of %d", len(got), err, len(body))
	}
}
