package acts

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// buildBinary compiles the acts binary into sharedTempDir, once for all tests.
var buildBinary = sync.OnceValues(func() (string, error) {
	path := filepath.Join(sharedTempDir, "acts")
	cmd := exec.Command("go", "build", "-o", path, "../cmd/acts")
	cmd.Env = testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return path, fmt.Errorf("%w\n%s", err, out)
	}
	return path, nil
})

// actsBinary returns the path of the acts binary.
func actsBinary(t testing.TB) string {
	t.Helper()
	testutil.WithoutRace(t)
	path, err := buildBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// actsProcess is a running acts binary.
type actsProcess struct {
	t          testing.TB
	cmd        *exec.Cmd
	url        string
	outputDone chan struct{} // closed when its standard error has been read to the end
	problems   []string      // messages logged above INFO; read only after outputDone is closed
	exited     bool
}

// startProcess runs the binary on a free port. When the test ends, it gets SIGINT and must exit
// with status 0.
func startProcess(t testing.TB, path string, env []string, args ...string) *actsProcess {
	t.Helper()
	p := &actsProcess{
		t:          t,
		cmd:        exec.Command(path, append([]string{"--listen", "127.0.0.1:0"}, args...)...),
		outputDone: make(chan struct{}),
	}
	p.cmd.Env = append(os.Environ(), env...)
	out, err := p.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !p.exited {
			p.cmd.Process.Signal(os.Interrupt)
			p.wait()
		}
	})
	addr := make(chan string, 1)
	go func() {
		defer close(p.outputDone)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var entry struct{ Addr, Level, Msg, Reason string }
			json.Unmarshal(lines.Bytes(), &entry) // a panic is not JSON, but shows in the exit status
			if entry.Addr != "" {
				addr <- entry.Addr
			} else if entry.Level != "INFO" {
				t.Logf("%s", lines.Bytes())
				p.problems = append(p.problems, entry.Msg)
			}
		}
	}()
	select {
	case a := <-addr:
		p.url = "http://" + a
	case <-p.outputDone:
		t.Fatalf("%v exited: %v", p.cmd.Args, p.cmd.Wait())
	}
	return p
}

// wait waits for the process to exit, and expects status 0.
func (p *actsProcess) wait() {
	p.t.Helper()
	<-p.outputDone
	p.exited = true
	if err := p.cmd.Wait(); err != nil {
		p.t.Errorf("exit after a signal: %v", err)
	}
}

// kill kills the process with SIGKILL.
func (p *actsProcess) kill() {
	p.cmd.Process.Kill()
	<-p.outputDone
	p.exited = true
	p.cmd.Wait()
}

// TestEightProcessesWriteAtOnce starts eight processes concurrently on one data directory. No write
// may be lost or fail on a lock, and the request count must cover all of them.
func TestEightProcessesWriteAtOnce(t *testing.T) {
	t.Parallel()
	path := actsBinary(t)
	const processes, each = 8, 25
	dir := t.TempDir()
	urls := make([]string, processes)
	var wg sync.WaitGroup
	for i := range processes {
		wg.Go(func() { urls[i] = startProcess(t, path, nil, "--data", dir).url })
	}
	wg.Wait()
	client := &http.Client{Timeout: 30 * time.Second}
	defer client.CloseIdleConnections()
	post := func(url, path, body string, want int) {
		resp, err := client.Post(url+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Error(err)
			return
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("POST %s: %s", path, resp.Status)
		}
	}
	post(urls[0], "/api/v1/users", `{"username":"ann","password":"`+testPassword+`"}`, 201)
	post(urls[1], "/api/v1/categories", `["green"]`, 201)
	post(urls[2], "/api/v1/acts", actJSON(0, nil), 201)
	for i := range processes {
		wg.Go(func() {
			for k := range each {
				post(urls[i], "/api/v1/acts", actJSON(1+i*each+k, nil), 201)
				post(urls[(i+1)%processes], "/api/v1/acts/upvote", "[0]", 200)
			}
		})
	}
	wg.Wait()
	if _, body, _ := doRequest(t, urls[3], "GET", "/api/v1/acts/count", ""); body != fmt.Sprintf("[%d]", processes*each+1) {
		t.Errorf("acts: %s, want %d", body, processes*each+1)
	}
	if _, body, _ := doRequest(t, urls[5], "GET", "/api/v1/categories/green/acts?start="+fmt.Sprint(processes*each+1)+"&end="+fmt.Sprint(processes*each+1), ""); !strings.Contains(body, fmt.Sprintf(`"upvotes":%d`, processes*each)) {
		t.Errorf("upvotes: %s, want %d", body, processes*each)
	}
	if _, body, _ := doRequest(t, urls[6], "GET", "/api/v1/_count", ""); body != fmt.Sprintf("[%d]", 2*processes*each+5) {
		t.Errorf("requests: %s, want %d", body, 2*processes*each+5)
	}
	http.DefaultClient.CloseIdleConnections()
}
