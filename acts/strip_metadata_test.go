package acts

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"image"
	"image/color"
	"image/gif"
	"image/png"
	"strings"
	"testing"
)

// privateData is written to every place where a photo can hold metadata.
const privateData = "Exif\x00\x0052.5200,13.4050 Elm Street 7"

// photosWithMetadata returns a photo of each format, by content type, with the metadata that
// cameras and editors add.
func photosWithMetadata(t testing.TB) map[string][]byte {
	t.Helper()
	segment := func(marker byte, body string) string {
		return "\xff" + string([]byte{marker, byte((len(body) + 2) >> 8), byte(len(body) + 2)}) + body
	}
	tiff := "MM\x00\x2a\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00\x06\x00\x00\x00\x00\x00\x00" + privateData
	jpeg := string(orientedJPEG(t, 40, 30, 1)[38:]) // drop its own EXIF segment
	jpeg = "\xff\xd8" + segment(0xe0, "JFIF\x00\x01\x01\x00\x00\x01\x00\x01\x01\x01rgb") + segment(0xe1, "Exif\x00\x00"+tiff) +
		segment(0xe1, "http://ns.adobe.com/xap/1.0/\x00"+privateData) +
		segment(0xe2, "ICC_PROFILE\x00\x01\x01colours") + segment(0xe2, "MPF\x00"+privateData) + segment(0xed, "Photoshop 3.0\x00"+privateData) + segment(0xfe, privateData) + jpeg + privateData + "\xff\xd8\xff\xe1"

	m := image.NewPaletted(image.Rect(0, 0, 40, 30), color.Palette{color.White, color.Black})
	var b bytes.Buffer
	if err := png.Encode(&b, m); err != nil {
		t.Fatal(err)
	}
	pngChunk := func(kind, data string) string {
		x := binary.BigEndian.AppendUint32(nil, uint32(len(data)))
		x = append(append(x, kind...), data...)
		return string(binary.BigEndian.AppendUint32(x, crc32.ChecksumIEEE(x[4:])))
	}
	const headerSize = 33
	pngs := b.String()[:headerSize] + pngChunk("gAMA", "\x00\x00\xb1\x8f") + pngChunk("tEXt", "Comment\x00"+privateData) + pngChunk("eXIf", tiff) + pngChunk("iTXt", privateData) + pngChunk("tIME", "1234567") + b.String()[headerSize:] + privateData

	b.Reset()
	if err := gif.EncodeAll(&b, &gif.GIF{Image: []*image.Paletted{m, m}, Delay: []int{1, 1}}); err != nil {
		t.Fatal(err)
	}
	before, after, ok := strings.Cut(b.String(), "!\xf9")
	if !ok {
		t.Fatal("the GIF has no graphic control extension")
	}
	gifs := before + "!\xfe" + string([]byte{byte(len(privateData))}) + privateData + "\x00" + "!\xff\x0bXMP DataXMP" + string([]byte{byte(len(privateData))}) + privateData + "\x00!\xf9" + after + privateData

	chunk := func(kind, data string) string {
		return kind + string(binary.LittleEndian.AppendUint32(nil, uint32(len(data)))) + data + strings.Repeat("\x00", len(data)%2)
	}
	body := "WEBP" + chunk("VP8X", "\x2c\x00\x00\x00\x00\x00\x00\x00\x00\x00") + chunk("ICCP", "colours") + pixelWebP(t) + chunk("EXIF", tiff) + chunk("XMP ", privateData)
	webp := "RIFF" + string(binary.LittleEndian.AppendUint32(nil, uint32(len(body)))) + body + privateData
	return map[string][]byte{"image/jpeg": []byte(jpeg), "image/png": []byte(pngs), "image/gif": []byte(gifs), "image/webp": []byte(webp)}
}

// pixelWebP returns the image chunk of a one-pixel lossless WebP.
func pixelWebP(t testing.TB) string {
	b, err := base64.StdEncoding.DecodeString("UklGRhoAAABXRUJQVlA4TA0AAAAvAAAAEAcQERGIiP4HAA==")
	if err != nil {
		t.Fatal(err)
	}
	return string(b[12:])
}

// TestStripMetadataKeepsOnlyDisplayData checks that orientation, colour information and animation
// are kept, and nothing else.
func TestStripMetadataKeepsOnlyDisplayData(t *testing.T) {
	for kind, data := range photosWithMetadata(t) {
		original, format, err := image.DecodeConfig(bytes.NewReader(data))
		if err != nil || imageType(data) != kind {
			t.Fatalf("%s: %v", kind, err)
		}
		orientation := readOrientation(data)
		out, complete := stripMetadata(bytes.Clone(data), kind)
		stripped, _, err := image.DecodeConfig(bytes.NewReader(out))
		if err != nil || stripped.Width != original.Width || stripped.Height != original.Height || !complete ||
			bytes.Contains(out, []byte("Elm")) || bytes.Contains(out, []byte("Comment")) {
			t.Errorf("%s: config = %v, want %v; error %v, complete %t: %.400q", kind, stripped, original, err, complete, out)
		}
		if _, _, err := image.Decode(bytes.NewReader(out)); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		if want := map[string]int{"gif": 1}[format]; want != readOrientation(out) &&
			(readOrientation(out) != orientation || orientation != 6) {
			t.Errorf("%s: orientation = %d, want %d", kind, readOrientation(out), orientation)
		}
		keeps := map[string]string{"gif": "NETSCAPE", "png": "gAMA", "jpeg": "ICC_PROFILE\x00\x01\x01colours", "webp": "ICCP"}[format]
		if !bytes.Contains(out, []byte(keeps)) {
			t.Errorf("%s lost %s", kind, keeps)
		}
		if again, _ := stripMetadata(bytes.Clone(out), kind); !bytes.Equal(again, out) {
			t.Errorf("%s: stripping again gave %d bytes, want the same %d", kind, len(again), len(out))
		}
		if _, complete := stripMetadata(bytes.Clone(data[:len(data)*2/5]), kind); complete {
			t.Errorf("%s: a truncated file is reported as complete", kind)
		}
	}
}

// TestPrivateMetadataIsNeverServed covers every route, and photos that older releases stored.
func TestPrivateMetadataIsNeverServed(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	id := 0
	for kind, data := range photosWithMetadata(t) {
		for _, how := range []string{"new upload", "old upload"} {
			id++
			if how == "new upload" {
				if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(data)})); status != 201 {
					t.Fatalf("unexpected response: %d %s", status, response)
				}
			} else { // as an older release stored it
				a := newTestAct(int64(id), "green", 1)
				a.Photo = photo{newPhotoKey(), kind, int64(len(data)), false}
				if err := s.photos.put(t.Context(), a.Photo.Key, kind, data); err != nil {
					t.Fatal(err)
				}
				expectAddAct(t, s.store, a, "", nil)
			}
			path := fmt.Sprintf("/api/v1/acts/%d/image", id)
			_, body, h := doRequest(t, url, "GET", path, "")
			if status, _, _ := doRequest(t, url, "GET", path+"?w=16", ""); status != 200 { // for every format
				t.Errorf("%s, %s: thumbnail status = %d, want 200", kind, how, status)
			}
			resp, part := getWithHeader(t, url+path, "Range", "bytes=2-11")
			if strings.Contains(body, "Elm") || h.Get("Content-Type") != kind || resp.StatusCode != 206 || part != body[2:12] ||
				resp.Header.Get("ETag") != h.Get("ETag") {
				t.Errorf("%s, %s: header %v, range request %s; want the same stripped photo in both", kind, how, h, resp.Status)
			}
		}
	}
	_, list, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts", "")
	for _, text := range strings.Split(list, `"imgB64":"`)[1:] {
		text, _, _ = strings.Cut(text, `"`)
		if b, err := base64.StdEncoding.DecodeString(text); err != nil || len(b) == 0 || bytes.Contains(b, []byte("Elm")) {
			t.Errorf("listed photo is invalid or has private data: %v, %.100q", err, b)
		}
	}
}

// FuzzStripMetadata checks that a decodable photo stays decodable, and that stripping is
// idempotent.
func FuzzStripMetadata(f *testing.F) {
	for _, data := range photosWithMetadata(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		kind := imageType(data)
		original, _, originalErr := image.DecodeConfig(bytes.NewReader(data))
		if originalErr != nil || original.Width < 1 || original.Height < 1 {
			return // not decodable, so there is nothing to preserve
		}
		out, _ := stripMetadata(bytes.Clone(data), kind)
		stripped, _, strippedErr := image.DecodeConfig(bytes.NewReader(out))
		if strippedErr != nil || stripped.Width != original.Width || stripped.Height != original.Height {
			t.Errorf("config = %v, want %v; error %v", stripped, original, strippedErr)
		}
		if again, _ := stripMetadata(bytes.Clone(out), kind); imageType(out) == kind && !bytes.Equal(again, out) {
			t.Errorf("stripping again gave %q, want %q", again, out)
		}
	})
}
