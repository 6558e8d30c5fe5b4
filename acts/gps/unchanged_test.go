package gps

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

func TestMetadataWithoutAPositionIsUnchanged(t *testing.T) {
	for _, format := range []string{"tiff", "heic", "avif", "jxl"} {
		photo := string(readSample(t, "camera."+format))
		files := wrapInContainers(t, photo)
		files["no wrapping"] = photo
		for wrapping, file := range files {
			if got, err := Remove([]byte(file), testLimit); err != nil || string(got) != file {
				t.Errorf("%s in %s: error %v, unchanged %t", format, wrapping, err, string(got) == file)
			}
		}
	}
}

func TestLookalikesAreNotPositions(t *testing.T) {
	// The small 16-bit samples of a dark picture or a quiet recording resemble EXIF entries.
	random := rand.New(rand.NewPCG(1, 2))
	var dark []byte
	for range 2 << 20 {
		dark = binary.LittleEndian.AppendUint16(dark, uint16(random.IntN(6)))
	}
	for name, file := range map[string][]byte{
		"dark picture": dark,
		"word":         []byte("Acts of gratitude: 3"),
		"capitals":     []byte("GRATITUDE=1"),
	} {
		if got, err := Remove(file, testLimit); err != nil || !bytes.Equal(got, file) {
			t.Errorf("%s: error %v, want the same file", name, err)
		}
	}
}

func TestMetadataThatMayHideAPositionIsErased(t *testing.T) {
	const secret = "\x12\x34\x56\x78"
	for name, metadata := range map[string]string{
		"3GPP location":       makeBox("moov", makeBox("udta", makeBox("loci", secret))),
		"compressed":          makeBox("brob", "Exif", secret),
		"XML that is not XMP": makeBox("xml ", "<gml:pos>", secret),
		"unusual GPS directory": makeBox("Exif",
			"\x00\x00\x00\x00MM\x00*\x00\x00\x00\x08\x00\x01\x88\x25\x00\x04\x00\x00\x00\x01\x00\x00\x00\x1a", secret),
		"unusual XMP": makeBox("xml ", "<rdf:RDF><exif:GPSLatitude>N ", secret),
	} {
		got, err := Remove([]byte(makeBox("ftyp", "isom")+metadata), 0)
		if err != nil || bytes.Contains(got, []byte(secret)) {
			t.Errorf("%s: error %v, result %q, want the metadata erased", name, err, got)
		}
	}
}
