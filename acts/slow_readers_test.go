package acts

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"image"
	"image/color"
	"image/png"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// startSlowReader sends a GET request and does not read the response. Its socket buffers are small,
// like those of a distant client, instead of the megabytes that loopback has.
func startSlowReader(t testing.TB, url, path string) net.Conn {
	t.Helper()
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		var err error
		set := func(fd uintptr) {
			if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<10); err == nil {
				err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, 536)
			}
		}
		if e := raw.Control(set); e != nil {
			return e
		}
		return err
	}}
	c, err := d.DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(50 * time.Second))
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a\r\n\r\n", path)
	return c
}

// noisyPNG returns a PNG of translucent noise, whose thumbnails do not compress.
func noisyPNG(t testing.TB, w, h int) []byte {
	t.Helper()
	palette := make(color.Palette, 16)
	for i := range palette {
		palette[i] = color.NRGBA{uint8(i * 16), uint8(i * 37), uint8(i * 91), uint8(100 + i)}
	}
	m := image.NewPaletted(image.Rect(0, 0, w, h), palette)
	rand.NewChaCha8([32]byte{1}).Read(m.Pix)
	for i := range m.Pix {
		m.Pix[i] &= 15
	}
	var b bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.NoCompression}).Encode(&b, m); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// padPNG pads a PNG to size bytes with a chunk of zeros.
func padPNG(png []byte, size int) []byte {
	const chunkOverhead = 12
	zeros := make([]byte, size-len(png))
	binary.BigEndian.PutUint32(zeros, uint32(len(zeros)-chunkOverhead))
	copy(zeros[4:], "sPLT")
	end := len(zeros) - 4
	binary.BigEndian.PutUint32(zeros[end:], crc32.ChecksumIEEE(zeros[4:end]))
	return bytes.Join([][]byte{png[:pngHeaderSize], zeros, png[pngHeaderSize:]}, nil)
}

// addLinkedActs adds n acts whose photos are hard links to one file, and returns their image paths.
func addLinkedActs(t testing.TB, s *Service, n int, photo []byte, caption string) (paths []string) {
	t.Helper()
	pathOf := func(key string) string { return filepath.Join(s.photos.dir, filepath.FromSlash(key)) }
	first := newPhotoKey()
	if err := s.photos.put(t.Context(), first, "", photo); err != nil {
		t.Fatal(err)
	}
	for range n {
		have, err := s.store.countActs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a := act{ID: have, Username: "ann", Timestamp: "28-02-2019:05-04-03", Category: "green", Caption: caption}
		a.Photo.Key, a.Photo.Type, a.Photo.Size = newPhotoKey(), imageType(photo), int64(len(photo))
		if err := errors.Join(os.MkdirAll(filepath.Dir(pathOf(a.Photo.Key)), 0o700), os.Link(pathOf(first), pathOf(a.Photo.Key))); err != nil {
			t.Fatal(err)
		}
		if _, err := s.store.addAct(t.Context(), a, false); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, fmt.Sprintf("/api/v1/acts/%d/image", a.ID))
	}
	return paths
}

// TestSlowReadersStayUnderMemoryLimit runs a process with the memory limit of a 256 MiB container,
// with all kinds of slow reader at once: photos that are their own thumbnails, originals, lists
// with photos and lists with texts. Buffering any one kind would exceed the limit.
func TestSlowReadersStayUnderMemoryLimit(t *testing.T) {
	testutil.SlowTier(t)
	const limitKiB = 256 << 10
	const narrow, originals, lists = 20, 300, 300
	dir, metrics := t.TempDir(), testutil.ReserveAddr()
	p := startProcess(t, actsBinary(t), []string{fmt.Sprintf("GOMEMLIMIT=%d", 256<<20*6/10)}, "--data", dir, "--metrics", metrics)
	seedUserAndCategory(t, p.url)
	s := newTestService(t, Config{Data: dir})
	noisy := noisyPNG(t, 2100, 1500)
	large := addLinkedActs(t, s, 1, noisy, "")[0]
	paths := addLinkedActs(t, s, narrow, padPNG(blankImage(t, 2000, 10, encodePNG), maxPhoto), "")
	for i := range paths {
		paths[i] += "?w=2048"
	}
	paths = append(paths, addLinkedActs(t, s, originals, randomBytes(1, 500<<10), "")...)
	addLinkedActs(t, s, pageLimit, []byte("hello"), strings.Repeat("x", longTextThreshold-len("ann")))
	for range lists { // newest first
		paths = append(paths, "/api/v1/categories/green/acts?start=1&end=100", "/api/v1/categories/green/acts?start=101&end=200")
	}
	for w := 2048; w > 2044; w-- {
		if resp, _ := getWithHeader(t, fmt.Sprintf("%s%s?w=%d", p.url, large, w), "Range", "bytes=0-0"); resp.Header.Get("Content-Range") != fmt.Sprintf("bytes 0-0/%d", len(noisy)) {
			t.Errorf("oversized thumbnail: %s %v; want the original", resp.Status, resp.Header)
		}
	}
	t.Logf("peak memory before the readers: %d MiB", p.peakMemory()>>10)
	var wg sync.WaitGroup
	for _, path := range paths {
		c := startSlowReader(t, p.url, path)
		wg.Go(func() { // read only the status line, so that the rest waits
			line := make([]byte, len("HTTP/1.1 200"))
			if _, err := io.ReadFull(c, line); err != nil || string(line) != "HTTP/1.1 200" {
				t.Errorf("GET %s: %s, %v", path, line, err)
			}
		})
	}
	wg.Wait()
	_, exposition, _ := doRequest(t, "http://"+metrics, "GET", "/metrics", "")
	for _, want := range []string{
		fmt.Sprintf("\nacts_requests_in_flight %d\n", len(paths)), fmt.Sprintf("\nacts_thumbnails_total %d\n", narrow+1),
	} {
		if !strings.Contains(exposition, want) {
			t.Errorf("the metrics do not contain %q", want)
		}
	}
	t.Logf("peak memory with %d slow readers: %d MiB", len(paths), p.peakMemory()>>10)
	if n := p.peakMemory(); n > limitKiB {
		t.Errorf("peak memory = %d KiB, want at most %d", n, limitKiB)
	}
	http.DefaultClient.CloseIdleConnections()
}

// acquireBudget acquires n units of a budget. It waits, because a client may receive its response
// just before the handler releases its share.
func acquireBudget(t testing.TB, what string, from *semaphore.Weighted, n int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := from.Acquire(ctx, n); err != nil {
		t.Fatalf("%s was not released: %v", what, err)
	}
}

// TestReservedMemoryIsLimited checks that without memory to reserve, thumbnails are served from
// disk and pages are streamed, with identical content, and that all reservations are released.
func TestReservedMemoryIsLimited(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	photo := base64.StdEncoding.EncodeToString(noisyPNG(t, 420, 320))
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, map[string]any{"imgB64": photo})); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	for i, path := range []string{"/api/v1/acts/1/image?w=320", "/api/v1/categories/green/acts"} {
		status, want, h := doRequest(t, url, "GET", path, "")
		if status != 200 || len(want) <= maxInMemory {
			t.Fatalf("%s: %d, %d bytes", path, status, len(want))
		}
		acquireBudget(t, path, s.memoryBudget, maxReservedMemory)
		for range 2 {
			if status, got, after := doRequest(t, url, "GET", path, ""); status != 200 || got != want ||
				after.Get("ETag") != h.Get("ETag") || after.Get("Content-Type") != h.Get("Content-Type") {
				t.Errorf("%s without memory: %d, %d bytes of %d, %v", path, status, len(got), len(want), after)
			}
		}
		content, done, err := s.bufferResponse(make([]byte, maxInMemory+1))
		if _, ok := content.(*os.File); !ok || err != nil {
			t.Errorf("bufferResponse without memory = %T, %v; want a file", content, err)
		}
		acquireBudget(t, "disk budget apart from the body", s.responseDiskBudget, maxSpooledResponses-maxInMemory-1)
		if status, response, h := doRequest(t, url, "GET", path, ""); status != map[bool]int{true: 503, false: 200}[i == 0] ||
			status == 503 && (h.Get("Retry-After") == "" || !strings.Contains(response, "slow clients")) {
			t.Errorf("%s without memory or disk budget: %d %.200q", path, status, response)
		}
		done()
		s.responseDiskBudget.Release(maxSpooledResponses - maxInMemory - 1)
		acquireBudget(t, "disk budget", s.responseDiskBudget, maxSpooledResponses)
		s.responseDiskBudget.Release(maxSpooledResponses)
		content, done, err = s.bufferResponse(make([]byte, maxInMemory))
		if _, ok := content.(*bytes.Reader); !ok || err != nil {
			t.Errorf("bufferResponse of a small body = %T, %v; want it in memory", content, err)
		}
		done()
		s.memoryBudget.Release(maxReservedMemory)
	}
	acquireBudget(t, "memory budget", s.memoryBudget, maxReservedMemory)
	p, err := s.store.photo(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	s.photos.remove(t.Context(), s.log, p.Key)
	if status, response, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts", ""); status != 200 || response != "[]" { // the cached page still has the act
		t.Errorf("page without memory: %d, %d bytes; want it rebuilt instead of cached", status, len(response))
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "uploads", "*")); len(left) > 0 {
		t.Errorf("files left behind: %v", left)
	}
}

// TestMemoryIsReleasedWhenPageOverflows checks that a page that turns out larger than its estimate
// is streamed without holding a memory reservation.
func TestMemoryIsReleasedWhenPageOverflows(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	addLinkedActs(t, s, 60, []byte("hello"), strings.Repeat("\x01", 3500)) // each byte takes six in JSON
	const list = "/api/v1/categories/green/acts"
	acquireBudget(t, "disk budget", s.responseDiskBudget, maxSpooledResponses)
	if status, response, h := doRequest(t, url, "GET", list, ""); status != 503 || h.Get("Retry-After") == "" ||
		!strings.Contains(response, "slow clients") {
		t.Errorf("list without disk budget: %d %.200q; want 503", status, response)
	}
	s.responseDiskBudget.Release(maxSpooledResponses)
	if status, response, _ := doRequest(t, url, "GET", list, ""); status != 200 {
		t.Errorf("list with disk budget: %d %.200q; want 200", status, response)
	}
	acquireBudget(t, "disk budget", s.responseDiskBudget, maxSpooledResponses)
	s.responseDiskBudget.Release(maxSpooledResponses)
	before := counterValue(t, s, "acts_requests_total", "code=200")
	c := startSlowReader(t, url, list)
	line := make([]byte, len("HTTP/1.1 200"))
	if _, err := io.ReadFull(c, line); err != nil || string(line) != "HTTP/1.1 200" {
		t.Fatalf("%s, %v", line, err)
	}
	if !s.memoryBudget.TryAcquire(maxReservedMemory) {
		t.Error("memory is still reserved for the slow reader")
	}
	if n := counterValue(t, s, "acts_requests_total", "code=200") - before; n != 0 {
		t.Error("the response completed, so the reader was not slow")
	}
}

// TestLongTextsWaitOnDisk checks that a list whose texts are spooled to disk is unchanged.
func TestLongTextsWaitOnDisk(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, url)
	const acts = 100
	want := map[int]string{}
	for id := range acts {
		want[id] = strings.Repeat(fmt.Sprintf("%d \\ \"ü\" \x01\n", id), 200)
		if id == 7 {
			want[id] = strings.Repeat("longer than a list holds ", 1000)
		}
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, map[string]any{"caption": want[id]})); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	for _, query := range []string{"", "?images=0"} {
		_, response, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts"+query, "")
		var list []struct {
			ActID   int    `json:"actId"`
			Caption string `json:"caption"`
			ImgB64  string `json:"imgB64"`
		}
		if err := json.Unmarshal([]byte(response), &list); err != nil || len(list) != acts {
			t.Fatalf("%s: %d acts, %v: %.200s", query, len(list), err, response)
		}
		for i, a := range list {
			if a.ActID != acts-1-i || a.Caption != want[a.ActID] || (a.ImgB64 == "aGVsbG8=") != (query == "") {
				t.Errorf("%s: act at index %d = %d, %.40q with %q", query, i, a.ActID, a.Caption, a.ImgB64)
			}
		}
	}
}
