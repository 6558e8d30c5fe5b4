package proxy

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// harmGitEnv keeps the user's settings and proxies from git.
func harmGitEnv() []string {
	return []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=" + os.DevNull}
}

func harmGit(t *testing.T, dir string, args ...string) string {
	t.Helper()
	settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "core.compression=0"}
	cmd := exec.CommandContext(t.Context(), "git", append(settings, args...)...)
	cmd.Dir, cmd.Env = dir, append(harmGitEnv(), "GIT_SSL_NO_VERIFY=1", "GIT_TERMINAL_PROMPT=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(bytes.TrimSpace(out))
}

// harmGitServer runs git http-backend, and demands a password, which git sends only after a 401.
func harmGitServer(git, root string) http.HandlerFunc {
	backend := &cgi.Handler{
		Path: git, Args: []string{"http-backend"}, Dir: root,
		Env: append(harmGitEnv(), "GIT_PROJECT_ROOT="+root, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=test"),
	}

	return func(w http.ResponseWriter, r *http.Request) {
		if _, _, ok := r.BasicAuth(); !ok {
			w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}

		// Package cgi refuses chunks, but git reads a body without a length until it ends.
		http.NewResponseController(w).EnableFullDuplex()
		r = r.Clone(r.Context())
		r.TransferEncoding = nil
		backend.ServeHTTP(w, r)
	}
}

// TestHarmGit pushes a small commit, one that git sends in chunks, and one that is too large to be read ahead.
func TestHarmGit(t *testing.T) {
	testutil.SlowTier(t)
	git, err := exec.LookPath("git")
	if err != nil {
		testutil.Missing(t, "git is not installed")
	}

	source := t.TempDir()
	harmGit(t, source, "init", "--initial-branch=main")
	var commits []string
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int64{100, harmUploadSize, maxSpooled + 1<<20} {
		data, _ := io.ReadAll(io.LimitReader(random, size))
		if err := os.WriteFile(filepath.Join(source, "data"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		harmGit(t, source, "add", ".")
		harmGit(t, source, "commit", "--message=data")
		commits = append(commits, harmGit(t, source, "rev-parse", "HEAD"))
	}

	for name, pp := range map[string]protocolPair{"http1": {}, "http2": {secure: true, clientHTTP2: true}} {
		t.Run(name, func(t *testing.T) {
			harmWithControl(t, pp, func(t *testing.T, h harmSetup) {
				root := t.TempDir()
				harmGit(t, root, "init", "--bare", "--initial-branch=main", "site.git")
				c := h.serve(t, harmGitServer(git, root))
				url := strings.Replace(c.url, "://", "://test:secret@", 1) + "/site.git"

				trace := harmGit(t, root, "-c", "alias.traced=!GIT_TRACE_CURL=1 git ls-remote", "traced", url)
				if h.clientHTTP2 && !strings.Contains(trace, "HTTP/2 200") {
					testutil.Missing(t, "git does not use HTTP/2")
				}

				for _, commit := range commits {
					harmGit(t, source, "push", url, commit+":refs/heads/main")
				}
				harmGit(t, root, "clone", "--bare", url, "clone") // which verifies every object
				if got, want := harmGit(t, root, "-C", "clone", "rev-parse", "HEAD"), commits[2]; got != want {
					t.Errorf("the clone is at %s, want %s", got, want)
				}
			})
		})
	}
}
