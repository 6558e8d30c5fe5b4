package gps

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

const testLimit = 1 << 20

var formats = []string{"tiff", "heic", "avif", "jxl", "mov"}

// readSample reads a file that testdata/make.sh has made with real encoders and exiftool.
func readSample(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// findLatitudeTraces returns the forms of the samples' latitude, 52° 30' 58.68", that occur in b.
func findLatitudeTraces(b []byte) (found []string) {
	for _, trace := range []string{
		"52.5163", "52,30.978", "\x34\x00\x00\x00\x01\x00\x00\x00\x1e", "\x34\x00\x00\x00\x01\x00\x00\x00\x1e\x00\x00\x00\x01",
	} {
		if bytes.Contains(b, []byte(trace)) {
			found = append(found, trace)
		}
	}
	return found
}

// pictureData returns the encoded picture of a plain sample.
func pictureData(t *testing.T, format string) []byte {
	plain := readSample(t, "plain."+format)
	if format == "tiff" {
		return plain[8 : 8+8*8*3]
	}
	for x := range boxes(plain) {
		if hasPrefix(x.kind, "mdat", "jxlc", "jxlp") {
			return x.body
		}
	}
	t.Fatalf("plain.%s has no picture", format)
	return nil
}

func TestPositionIsRemovedAndPictureStays(t *testing.T) {
	for _, format := range formats {
		located := readSample(t, "located."+format)
		if len(findLatitudeTraces(located)) < 2 || !containsPosition(located) {
			t.Fatalf("%s: the sample has only %q", format, findLatitudeTraces(located))
		}
		clean, err := Remove(located, 0)
		if err != nil || len(findLatitudeTraces(clean)) > 0 {
			t.Errorf("%s: error %v, traces %q, want neither", format, err, findLatitudeTraces(clean))
		}
		if len(clean) != len(located) || !bytes.Contains(clean, pictureData(t, format)) {
			t.Errorf("%s: the picture was changed or moved", format)
		}
		if !bytes.Equal(located, readSample(t, "located."+format)) {
			t.Errorf("%s: Remove modified its argument", format)
		}
	}
}

func makeBox(kind string, parts ...string) string {
	body := strings.Join(parts, "")
	return string(binary.BigEndian.AppendUint32(nil, uint32(8+len(body)))) + kind + body
}

func compressed[W io.WriteCloser](newWriter func(io.Writer) W, content string) string {
	var b strings.Builder
	w := newWriter(&b)
	io.WriteString(w, content)
	w.Close()
	return b.String()
}

func zipped(t testing.TB, content string) string {
	var b strings.Builder
	archive := zip.NewWriter(&b)
	w, err := archive.Create("photo")
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(w, content)
	archive.Close()
	return b.String()
}

// wrapInContainers returns content inside each kind of file that can carry another.
func wrapInContainers(t testing.TB, content string) map[string]string {
	return map[string]string{
		"unknown format": "FUJIFILMCCD-RAW " + content,
		"gzip":           compressed(gzip.NewWriter, content),
		"ZIP":            zipped(t, content),
		"ZIP in gzip":    compressed(gzip.NewWriter, zipped(t, content)),
		"PDF":            "%PDF-1.7\n1 0 obj<</Filter/FlateDecode>>stream\r\n" + compressed(zlib.NewWriter, content) + "\nendstream",
		"SVG":            `<svg><image href="data:image/tiff;base64,` + base64.StdEncoding.EncodeToString([]byte(content)) + `"/></svg>`,
	}
}

func TestFilesWithoutMetadataAreUnchanged(t *testing.T) {
	noise := make([]byte, 4<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)
	files := wrapInContainers(t, string(readSample(t, "plain.tiff")))
	for _, text := range []string{
		"", "hello", "Latitude and longitude are angles.", "2019-02-28 +1.25-3.50", "II*\x00", "II*\x00\x08\x00",
		"\x00\x00\x00\x18ftypheic", "%PDF-1.7", "PK\x03\x04", "\x1f\x8b\x08",
	} {
		files[text] = text
	}
	files["noise"] = string(noise)
	for _, format := range formats {
		files[format] = string(readSample(t, "plain."+format))
	}
	for name, file := range files {
		if got, err := Remove([]byte(file), testLimit); err != nil || string(got) != file {
			t.Errorf("%q: error %v, unchanged %t", name, err, string(got) == file)
		}
	}
}

func TestPositionThatCannotBeRemovedIsReported(t *testing.T) {
	const fractions = "\x00\x05\x00\x00\x00\x03\x00\x00\x01\x00"
	for name, content := range map[string]string{
		"TIFF":          string(readSample(t, "located.tiff")),
		"EXIF alone":    "\x00\x02" + fractions + "\x00\x04" + fractions[:9] + "\x18",
		"latitude only": "\x00\x01\x00\x02\x00\x00\x00\x02N\x00\x00\x00\x00\x02" + fractions,
		"XMP element":   "<exif:GPSLatitude>52,30.978N</exif:GPSLatitude>",
		"XMP attribute": `drone-dji:GpsLatitude="+52.5163"`,
		"XMP in UTF-16": strings.Join(strings.Split(`exif:GPSLatitude="52,30N"`, ""), "\x00"),
		"ISO 6709":      "location\x00+52.5163+013.3777+034.000/",
		"Matroska":      "LOCATION\x44\x87\x90+52.5163+13.3777",
		"GPX":           `<trkpt lat="52.5163" lon="13.3777">`,
		"NMEA":          "$GPRMC,120000.00,A,5230.978,N,01322.662,E",
	} {
		for wrapping, file := range wrapInContainers(t, content) {
			if _, err := Remove([]byte(file), testLimit); !errors.Is(err, ErrPosition) {
				t.Errorf("%s in %s: error %v, want ErrPosition", name, wrapping, err)
			}
		}
	}
}

func TestDataThatCannotBeCheckedIsReported(t *testing.T) {
	track := makeBox("trak", makeBox("mdia", makeBox("hdlr", "\x00\x00\x00\x00\x00\x00\x00\x00camm")))
	// Each of these entries points to 64 KiB.
	overlapping := "MM\x00*\x00\x00\x00\x08\x20\x00" + strings.Repeat("\x02\xbc\x00\x01\x00\x01\x00\x00\x00\x02\x00\x00", 0x2000) + strings.Repeat("x", 1<<17)
	for name, file := range map[string]string{
		"video with a data track":      makeBox("ftyp", "isom") + makeBox("moov", track),
		"compressed metadata in a ZIP": zipped(t, makeBox("JXL ", "\r\n\x87\n")+makeBox("brob", "Exif...")),
		"more than the limit":          compressed(gzip.NewWriter, strings.Repeat("\x00", testLimit)),
		"encrypted PDF":                "%PDF-1.7\ntrailer<</Encrypt 5 0 R>>",
		"7-Zip":                        "7z\xbc\xaf\x27\x1c\x00\x04",
		"TIFF with endless work":       overlapping,
	} {
		if _, err := Remove([]byte(file), testLimit); !errors.Is(err, ErrUnchecked) {
			t.Errorf("%s: error %v, want ErrUnchecked", name, err)
		}
	}
}

// A raw photo repeats its position in its JPEG preview.
func TestPositionIsRemovedFromPreviews(t *testing.T) {
	raw := slices.Concat(readSample(t, "plain.tiff"), []byte("\xff\xd8\xff\xe1\x10\x00Exif\x00\x00"), readSample(t, "located.tiff"))
	if clean, err := Remove(raw, 0); err != nil || len(findLatitudeTraces(clean)) > 0 {
		t.Errorf("error %v, traces %q, want neither", err, findLatitudeTraces(clean))
	}
}

func FuzzRemove(f *testing.F) {
	for _, format := range formats {
		f.Add(readSample(f, "plain."+format))
		f.Add(readSample(f, "located."+format))
	}
	for _, file := range wrapInContainers(f, "hello") {
		f.Add([]byte(file))
	}
	f.Add([]byte("II+\x00\x08\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x25\x88\x12\x00\x01\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, file []byte) {
		original := bytes.Clone(file)
		clean, err := Remove(file, testLimit)
		if !bytes.Equal(file, original) {
			t.Fatal("Remove modified its argument")
		}
		if err == nil && (len(clean) != len(file) || containsPosition(clean)) {
			t.Fatalf("result of %d bytes from %d, contains a position: %t", len(clean), len(file), containsPosition(clean))
		}
	})
}
