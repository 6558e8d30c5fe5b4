package acts

import (
	"encoding/base64"
	"strings"
	"testing"
)

// TestDataAsItIsSaved: what can only mean one thing is taken.
func TestDataAsItIsSaved(t *testing.T) {
	url := service(t, t.TempDir()).URL
	settled(t, url)
	for _, x := range []struct {
		path, body string
		status     int
	}{
		{"/api/v1/acts", "\ufeff" + anAct(1, nil), 201}, {"/api/v1/acts", anAct(2, map[string]any{"actId": "2"}), 201}, {"/api/v1/acts/upvote", "\ufeff[\"2\"]", 200},
		{"/api/v1/acts/upvote", "[2.0]", 200}, {"/api/v1/categories", "\ufeff[\"red\"]", 201}, {"/api/v1/acts", anAct(3, map[string]any{"actId": "3 "}), 400}, {"/api/v1/acts", anAct(3, map[string]any{"actId": ""}), 400},
		{"/api/v1/acts", "\ufeff\ufeff" + anAct(3, nil), 400},
	} {
		if status, answer, _ := ask(t, url, "POST", x.path, x.body); status != x.status {
			t.Errorf("%s %.40q: %d %s; want %d", x.path, x.body, status, answer, x.status)
		}
	}
	for body, limit := range map[int64]int64{maxBodyForPhoto(1 << 20): 1, maxBodyForPhoto(10 << 20): 10, maxBodyForPhoto(maxPhotoLimit << 20): maxPhotoLimit} {
		if err := bodyTooLarge(body); maxPhotoForBody(body) != limit<<20 || !strings.Contains(err.Error(), " MiB") {
			t.Errorf("%d: %v", body, err)
		}
	}
}

// TestNoImages each have a sentence of their own where only images are taken.
func TestNoImages(t *testing.T) {
	url := serving(t, opened(t, Config{Data: t.TempDir(), Strict: true})).URL
	settled(t, url)
	photo := string(held(t, 40, 30, 1))
	for file, says := range map[string]string{
		"": "is empty", "\x00\x00\x00\x18ftypheic\x00\x00\x00\x00": "Most Compatible", "\x00\x00\x00\x18ftypmif1": "Most Compatible", "\x00\x00\x00\x18ftypavif": "AVIF", "\x00\x00\x00\x14ftypqt  ": "a film", "%PDF-1.7": "a PDF",
		"II*\x00\x08\x00": "a TIFF", "MM\x00*\x00": "a TIFF", "hello": "is no image", photo[:12]: "damaged", photo[:len(photo)-20]: "damaged",
		strings.Replace(photo, "\xff\xc0", "\xff\xc9", 1): "arithmetic coding",
	} {
		status, answer, _ := ask(t, url, "POST", "/api/v1/acts", anAct(1, map[string]any{"imgB64": base64.StdEncoding.EncodeToString([]byte(file))}))
		if status != 400 || !strings.Contains(answer, "imgB64: ") || !strings.Contains(answer, says) {
			t.Errorf("%.20q: %d %s; want %s", file, status, answer, says)
		}
	}
}
