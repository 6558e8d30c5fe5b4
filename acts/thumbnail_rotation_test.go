package acts

import (
	"bytes"
	"encoding/binary"
	"image"
	"os"
	"testing"
)

func TestRotatedWebPIsUprightAtEveryWidth(t *testing.T) {
	plain, err := os.ReadFile("testdata/black-white.webp")
	if err != nil {
		t.Fatal(err)
	}
	stored, _, err := image.DecodeConfig(bytes.NewReader(plain))
	if err != nil {
		t.Fatal(err)
	}
	if body, err := makeThumbnail(plain, maxWidth); body != nil || err != nil {
		t.Errorf("without rotation: %d bytes, error %v, want the photo as it is", len(body), err)
	}
	rotated := append(append(plain, "EXIF\x1a\x00\x00\x00"...), (&metadataStripper{orientation: 6}).takeOrientationEXIF()...)
	binary.LittleEndian.PutUint32(rotated[4:], uint32(len(rotated)-8))
	for _, width := range []int{minWidth, stored.Height, maxWidth} {
		body, err := makeThumbnail(rotated, width)
		if err != nil {
			t.Fatal(err)
		}
		got, _, err := image.DecodeConfig(bytes.NewReader(body))
		if want := min(width, stored.Height); err != nil || got.Width != want || got.Height <= got.Width {
			t.Errorf("width %d: %d x %d, error %v, want a portrait %d wide", width, got.Width, got.Height, err, want)
		}
	}
}
