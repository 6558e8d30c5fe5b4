package acts

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// storeUnsanitized stores a file without sanitizing it, as older releases did.
func storeUnsanitized(t *testing.T, s *Service, id int, file []byte) {
	t.Helper()
	a := newTestAct(int64(id), "green", 1)
	a.Photo = photo{Key: newPhotoKey(), Type: imageType(file), Size: int64(len(file))}
	if err := s.photos.put(t.Context(), a.Photo.Key, a.Photo.Type, file); err != nil {
		t.Fatal(err)
	}
	expectAddAct(t, s.store, a, "", nil)
}

func gzipped(content string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(content))
	w.Close()
	return b.Bytes()
}

func TestNoRouteServesAGPSPosition(t *testing.T) {
	const xmp = `<rdf:Description exif:GPSLatitude="52,30.978N"/>`
	const cleaned, withheld, unchanged = "cleaned", "withheld", "unchanged"
	type file struct {
		name, want string
		body       []byte
	}
	jpeg := orientedJPEG(t, 40, 30, 1)[38:]
	files := []file{
		{"PDF", withheld, []byte("%PDF-1.7\n" + xmp)},
		{"large PDF", withheld, []byte("%PDF-1.7\n" + strings.Repeat(" ", maxCachedPageSize) + xmp)},
		{"JPEG without an end", withheld, []byte("\xff\xd8" + string(jpeg[:len(jpeg)-2]) + xmp)},
		{"gzip with a position", withheld, gzipped(strings.Repeat(xmp, 9))},
		{"gzip", unchanged, gzipped("hello")},
		{"text", unchanged, []byte("hello")},
	}
	for _, format := range []string{"heic", "avif", "tiff", "jxl", "mov"} {
		for name, want := range map[string]string{"located." + format: cleaned, "plain." + format: unchanged} {
			body, err := os.ReadFile("gps/testdata/" + name)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file{name, want, body})
		}
	}
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	for _, f := range files {
		if status, body, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, map[string]any{"imgB64": f.body})); status != 201 {
			t.Fatalf("upload %s: %d %s", f.name, status, body)
		}
		storeUnsanitized(t, s, 2, f.body)
		check := func(route string, served []byte, message string) {
			ok := map[string]bool{
				cleaned: len(served) == len(f.body) && !bytes.Contains(served, []byte("52,30.978")) &&
					!bytes.Contains(served, []byte("52.5163")),
				withheld:  len(served) == 0 && strings.Contains(message, "GPS position"),
				unchanged: bytes.Equal(served, f.body),
			}
			if !ok[f.want] {
				t.Errorf("%s by %s: %d bytes, message %q, want it %s", f.name, route, len(served), message, f.want)
			}
		}
		var list []struct {
			ImgB64      []byte
			ImgWithheld string
		}
		_, body, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts", "")
		if err := json.Unmarshal([]byte(body), &list); err != nil || len(list) != 2 {
			t.Fatalf("%s: list of %d acts, %v, want 2", f.name, len(list), err)
		}
		for i, a := range list {
			check("the list", a.ImgB64, a.ImgWithheld)
			act := fmt.Sprint("/api/v1/acts/", i+1)
			for _, route := range []string{act + "/image", act + "/image?w=320"} {
				if resp, body := getWithHeader(t, url+route, "Range", "bytes=0-"); resp.StatusCode == 403 {
					check(route, nil, body)
				} else {
					check(route, []byte(body), "")
				}
			}
			if status, body, _ := doRequest(t, url, "DELETE", act, ""); status != 200 {
				t.Fatalf("delete: %d %s", status, body)
			}
		}
	}
}
