package acts

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// maxPeakMemory is the limit on a process's peak resident memory, in KiB.
const maxPeakMemory = 300 << 10

var peakRE = regexp.MustCompile(`VmHWM:\s+(\d+) kB`)

func (p *actsProcess) peakMemory() int {
	p.t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	m := peakRE.FindSubmatch(b)
	if err != nil || m == nil {
		p.t.Fatal(err)
	}
	n, _ := strconv.Atoi(string(m[1]))
	return n
}

// TestMemoryIsBounded runs a process with the memory limit of a 256 MiB container. A thousand
// uploads of 10 MiB progress in lockstep, twelve of them complete, and twelve acts are listed. The
// others stop at 256 KiB, because a thousand full bodies would take 14 GB of disk.
func TestMemoryIsBounded(t *testing.T) {
	testutil.SlowTier(t)
	const connections, completed, partialSize = 1000, 12, 256 << 10
	p := startProcess(t, actsBinary(t), []string{fmt.Sprintf("GOMEMLIMIT=%d", 256<<20*6/10)}, "--data", t.TempDir())
	seedUserAndCategory(t, p.url)
	body := actWithRandomPhoto(0, maxPhoto)
	conns := make([]net.Conn, connections)
	for i := range conns {
		c := dialServer(t, p.url)
		c.SetDeadline(time.Now().Add(2 * time.Minute))
		fmt.Fprint(c, uploadHeader(len(body)))
		conns[i] = c
	}
	const step = 64 << 10
	for sent := 0; sent < partialSize; sent += step {
		for _, c := range conns {
			if _, err := io.WriteString(c, body[sent:sent+step]); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Logf("peak memory with a thousand uploads in progress: %d MiB", p.peakMemory()>>10)
	var wg sync.WaitGroup
	for i, c := range conns[:completed] {
		wg.Go(func() { // all have the same ID, so only one succeeds
			io.WriteString(c, body[partialSize:])
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Errorf("upload %d: %v", i, err)
				return
			}
			defer resp.Body.Close()
			if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 201 && resp.StatusCode != 503 &&
				!strings.Contains(string(b), "exists already") {
				t.Errorf("upload %d: %s %s", i, resp.Status, b)
			}
		})
	}
	wg.Wait()
	for _, c := range conns {
		c.Close()
	}
	for id := 1; id < completed; id++ {
		if status, response, _ := doRequest(t, p.url, "POST", "/api/v1/acts", actWithRandomPhoto(id, maxPhoto)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	t.Logf("after the uploads: %d MiB", p.peakMemory()>>10)
	resp, err := http.Get(p.url + "/api/v1/categories/green/acts")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n < completed*maxPhoto*4/3 {
		t.Errorf("listed %d bytes, %v", n, err)
	}
	t.Logf("after the list: %d MiB", p.peakMemory()>>10)
	if n := p.peakMemory(); n > maxPeakMemory {
		t.Errorf("peak memory = %d KiB, want at most %d", n, maxPeakMemory)
	}
	http.DefaultClient.CloseIdleConnections()
}
