package acts

import (
	"encoding/base64"
	"strings"
	"testing"
)

// TestUnambiguousInputIsAccepted covers byte order marks, and IDs that are sent as strings or with
// ".0".
func TestUnambiguousInputIsAccepted(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, url)
	for _, x := range []struct {
		path, body string
		status     int
	}{
		{"/api/v1/acts", "\ufeff" + actJSON(1, nil), 201},
		{"/api/v1/acts", actJSON(2, map[string]any{"actId": "2"}), 201},
		{"/api/v1/acts/upvote", "\ufeff[\"2\"]", 200},
		{"/api/v1/acts/upvote", "[2.0]", 200},
		{"/api/v1/categories", "\ufeff[\"red\"]", 201},
		{"/api/v1/acts", actJSON(3, map[string]any{"actId": "3 "}), 400},
		{"/api/v1/acts", actJSON(3, map[string]any{"actId": ""}), 400},
		{"/api/v1/acts", "\ufeff\ufeff" + actJSON(3, nil), 400},
	} {
		if status, response, _ := doRequest(t, url, "POST", x.path, x.body); status != x.status {
			t.Errorf("%s %.40q: %d %s; want %d", x.path, x.body, status, response, x.status)
		}
	}
	for body, limit := range map[int64]int64{
		maxBodyForPhoto(1 << 20):             1,
		maxBodyForPhoto(10 << 20):            10,
		maxBodyForPhoto(maxPhotoLimit << 20): maxPhotoLimit,
	} {
		if err := bodyTooLarge(body); maxPhotoForBody(body) != limit<<20 || !strings.Contains(err.Error(), " MiB") {
			t.Errorf("%d: %v", body, err)
		}
	}
}

func TestStrictModeExplainsUnsupportedFiles(t *testing.T) {
	url := startServer(t, newTestService(t, Config{Data: t.TempDir(), Strict: true})).URL
	seedUserAndCategory(t, url)
	photo := string(orientedJPEG(t, 40, 30, 1))
	for file, wantText := range map[string]string{
		"": "is empty",
		"\x00\x00\x00\x18ftypheic\x00\x00\x00\x00": "Most Compatible",
		"\x00\x00\x00\x18ftypmif1":                 "Most Compatible",
		"\x00\x00\x00\x18ftypavif":                 "AVIF",
		"\x00\x00\x00\x14ftypqt  ":                 "a video",
		"%PDF-1.7":                                 "a PDF",
		"II*\x00\x08\x00":                          "a TIFF",
		"MM\x00*\x00":                              "a TIFF",
		"hello":                                    "is not an image",
		photo[:12]:                                 "damaged",
		photo[:len(photo)-20]:                      "damaged",
		strings.Replace(photo, "\xff\xc0", "\xff\xc9", 1): "arithmetic coding",
	} {
		status, response, _ := doRequest(t, url, "POST", "/api/v1/acts",
			actJSON(1, map[string]any{"imgB64": base64.StdEncoding.EncodeToString([]byte(file))}))
		if status != 400 || !strings.Contains(response, "imgB64: ") || !strings.Contains(response, wantText) {
			t.Errorf("%.20q: %d %s; want %s", file, status, response, wantText)
		}
	}
}
