package acts

import (
	"encoding/base64"
	"fmt"
	"image"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// counterValue returns the sum of a counter's series, restricted to those with label ("name=value")
// if it is set.
func counterValue(t testing.TB, s *Service, name, label string) (n float64) {
	t.Helper()
	families, err := s.metrics.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			has := label == ""
			for _, l := range m.GetLabel() {
				has = has || l.GetName()+"="+l.GetValue() == label
			}
			if f.GetName() == name && has {
				n += m.GetCounter().GetValue()
			}
		}
	}
	return n
}

// getWithHeader sends a GET request with one header, and returns the response and its body.
func getWithHeader(t testing.TB, url, key, value string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set(key, value)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(b)
}

// TestThumbnailsAreMadeOnce checks that concurrent requests for similar widths process a photo
// once, even if that fails, and that a conditional request does not process it at all.
func TestThumbnailsAreMadeOnce(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	data := orientedJPEG(t, 800, 600, 1)
	bomb := setJPEGFrame(orientedJPEG(t, 16, 16, 1), 60_000, 1000, 0xc2)
	for id, photo := range [][]byte{data, data[:len(data)/2], bomb, orientedJPEG(t, 100, 75, 1)} {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(photo)})); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	for _, x := range []struct {
		act, status, width int
		wantText           string
	}{{0, 200, 320, ""}, {1, 422, 0, "cannot be decoded"}, {2, 200, 60_000, ""}, {3, 200, 100, ""}} {
		before := counterValue(t, s, "acts_thumbnails_total", "")
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				resp, err := http.Get(fmt.Sprintf("%s/api/v1/acts/%d/image?w=%d", url, x.act, 320-i))
				if err != nil {
					t.Error(err)
					return
				}
				defer resp.Body.Close()
				b, err := io.ReadAll(resp.Body)
				if err != nil || resp.StatusCode != x.status || !strings.Contains(string(b), x.wantText) {
					t.Errorf("act %d: %s, %v", x.act, resp.Status, err)
				} else if c, _, err := image.DecodeConfig(strings.NewReader(string(b))); x.status == 200 &&
					(err != nil || c.Width != x.width) {
					t.Errorf("act %d: %d wide, %v", x.act, c.Width, err)
				}
			})
		}
		wg.Wait()
		if n := counterValue(t, s, "acts_thumbnails_total", "") - before; n != 1 {
			t.Errorf("act %d was processed %v times, want 1", x.act, n)
		}
	}
	fresh := newTestService(t, Config{Data: dir}) // with an empty cache
	freshURL := startServer(t, fresh).URL
	for _, path := range []string{"/api/v1/acts/0/image?w=320", "/api/v1/acts/0/image"} {
		_, _, h := doRequest(t, url, "GET", path, "")
		tag := h.Get("ETag")
		for _, have := range []string{tag, `"other", W/` + tag} {
			if resp, b := getWithHeader(t, freshURL+path, "If-None-Match", have); resp.StatusCode != http.StatusNotModified ||
				b != "" || resp.Header.Get("ETag") != tag || resp.Header.Get("Cache-Control") != "no-cache" {
				t.Errorf("%s with If-None-Match %s: %s %v; want 304", path, have, resp.Status, resp.Header)
			}
		}
		if n, kept := counterValue(t, fresh, "acts_thumbnails_total", ""), fresh.photos.cache.order.Len(); n != 0 || kept != 0 {
			t.Errorf("%s: conditional requests made %v thumbnails and cached %d entries, want none", path, n, kept)
		}
	}
	if resp, _ := getWithHeader(t, freshURL+"/api/v1/acts/0/image?w=320", "If-None-Match", `"other"`); resp.StatusCode != 200 ||
		counterValue(t, fresh, "acts_thumbnails_total", "") != 1 {
		t.Errorf("request with another ETag: %s, want 200 and one thumbnail made", resp.Status)
	}
}

// TestPixelCountIsLimited checks the limit on upload for every format, and that a photo too large
// to scale is served unchanged.
func TestPixelCountIsLimited(t *testing.T) {
	url, strict := startService(t, t.TempDir()).URL, startServer(t, newTestService(t, Config{Data: t.TempDir(), Strict: true})).URL
	png := func(w, h int) string { // only the header
		size := []byte{byte(w >> 24), byte(w >> 16), byte(w >> 8), byte(w), byte(h >> 24), byte(h >> 16), byte(h >> 8), byte(h)}
		return "\x89PNG\r\n\x1a\n" + makePNGChunk("IHDR", string(size)+"\x08\x00\x00\x00\x01") + makePNGChunk("IEND", "")
	}
	gif := func(w, h int) string {
		return "GIF89a" + string([]byte{byte(w), byte(w >> 8), byte(h), byte(h >> 8)}) + "\x00\x00\x00;"
	}
	jpeg := func(w, h int) string { return string(setJPEGFrame(orientedJPEG(t, 16, 16, 1), w, h, 0xc0)) }
	webp := func(w, h int) string {
		w, h = w-1, h-1
		return "RIFF\x16\x00\x00\x00WEBPVP8X\x0a\x00\x00\x00\x00\x00\x00\x00" + string([]byte{
			byte(w), byte(w >> 8), byte(w >> 16), byte(h), byte(h >> 8), byte(h >> 16),
		})
	}
	for _, base := range []string{url, strict} {
		seedUserAndCategory(t, base)
		id := 0
		post := func(what, photo string, want int, wantText string) {
			t.Helper()
			id++
			status, response, _ := doRequest(t, base, "POST", "/api/v1/acts",
				actJSON(id, map[string]any{"imgB64": base64.StdEncoding.EncodeToString([]byte(photo))}))
			if status != want || !strings.Contains(response, wantText) {
				t.Errorf("%s: %d %s, want %d %s", what, status, response, want, wantText)
			}
		}
		for what, makeImage := range map[string]func(w, h int) string{"PNG": png, "GIF": gif, "JPEG": jpeg, "WebP": webp} {
			post(what+" of 8192 by 8192", makeImage(8192, 8192), 201, "")
			post(what+" with one more row", makeImage(8192, 8193), 400, "imgB64: the photo has 8192 by 8193 pixels")
			if what != "WebP" { // WebP has 24 bits per dimension
				post(what+" of the maximum size", makeImage(65535, 65535), 400, "imgB64: the photo has 65535 by 65535 pixels")
			}
		}
		stub := map[bool]int{false: 201, true: 400}[base == strict]
		post("JPEG signature followed by noise", "\xff\xd8\xff"+string(randomBytes(1, 1000)), stub, "")
		post("GIF without pixels", gif(0, 0), stub, "")
		post("truncated PNG", png(1, 1)[:20], stub, "")
		post("tall PNG", png(640, 100_000), 201, "")
		for _, w := range []int{320, 640, 2048} {
			if status, response, _ := doRequest(t, base, "GET", fmt.Sprintf("/api/v1/acts/%d/image?w=%d", id, w), ""); status != 200 || !strings.HasPrefix(response, "\x89PNG") { // the original is served
				t.Errorf("tall PNG at width %d: %d %.200q; want the original", w, status, response)
			}
		}
	}
}
