package contract

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"net/http"
	"strings"
)

// makeJPEG returns a JPEG of w by h pixels.
func makeJPEG(w, h int) []byte {
	m := image.NewRGBA(image.Rect(0, 0, w, h))
	for y := range h {
		for x := range w {
			m.Set(x, y, color.RGBA{uint8(x), uint8(y), uint8(x ^ y), 255})
		}
	}
	var b bytes.Buffer
	if err := jpeg.Encode(&b, m, nil); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// pixelBomb is a tiny GIF whose header claims 65535 by 65535 pixels.
const pixelBomb = "GIF89a\xff\xff\xff\xff\x00\x00\x00"

// testImages checks that photos are served unchanged, with ranges, conditional requests and
// thumbnails.
func testImages(c *client) {
	u, g := c.createUser("ann"), c.createCategory("green")
	photo := makeJPEG(800, 600)
	id, unusedID := c.newID(), c.newID()
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(id, u, g, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(photo)}), 201, "{}"},
	})
	path := fmt.Sprintf("/api/v1/acts/%d/image", id)
	full := c.request("GET", path, "")
	if full.status != 200 || full.body != string(bytes.TrimSpace(photo)) || full.header.Get("Content-Type") != "image/jpeg" ||
		full.header.Get("X-Content-Type-Options") != "nosniff" {
		c.t.Errorf("GET %s: %d, %d bytes of %d, %v", path, full.status, len(full.body), len(photo), full.header)
	}
	tag := full.header.Get("ETag")
	if resp := c.send("GET", path, "", http.Header{"If-None-Match": {tag}}); tag == "" || resp.status != http.StatusNotModified {
		c.t.Errorf("If-None-Match %q: %d", tag, resp.status)
	}
	if resp := c.send("GET", path, "", http.Header{"Range": {"bytes=0-9"}}); resp.status != http.StatusPartialContent ||
		len(resp.body) > 10 || !bytes.HasPrefix(photo, []byte(resp.body)) {
		c.t.Errorf("Range: %d, %d bytes", resp.status, len(resp.body))
	}
	if resp := c.send("GET", path, "", http.Header{"Range": {"bytes=99999999-"}}); resp.status != http.StatusRequestedRangeNotSatisfiable ||
		!strings.Contains(errorMessage(resp), "Range") || resp.header.Get("Content-Range") != fmt.Sprintf("bytes */%d", len(photo)) {
		c.t.Errorf("range past the end: %d %s, %v; want 416", resp.status, resp.body, resp.header)
	}
	if resp := c.send("GET", path, "", http.Header{"If-Match": {`"another"`}}); resp.status != http.StatusPreconditionFailed ||
		!strings.Contains(errorMessage(resp), "If-Match") {
		c.t.Errorf("If-Match with another ETag: %d %s; want 412", resp.status, resp.body)
	}
	if got := full.header.Get("Cache-Control"); got != "no-cache" { // the act's ID may be reused for another photo
		c.t.Errorf("Cache-Control = %q, want no-cache", got)
	}
	if resp := c.request("HEAD", path, ""); resp.status != 200 || resp.header.Get("Content-Length") != fmt.Sprint(len(photo)) {
		c.t.Errorf("HEAD: %d %v", resp.status, resp.header)
	}
	small := c.request("GET", path+"?w=320", "")
	m, _, err := image.Decode(strings.NewReader(small.body))
	if small.status != 200 || err != nil || m.Bounds().Dx() != 320 || m.Bounds().Dy() != 240 || small.header.Get("ETag") == tag {
		c.t.Errorf("w=320: %d, %v, %v, %v", small.status, small.header, err, m)
	}
	c.runSteps([]step{
		{"GET", fmt.Sprintf("/api/v1/acts/%d/image", unusedID), "", 404, "actId"},
		{"GET", "/api/v1/acts/x/image", "", 400, "actId"},
		{"GET", path + "?w=x", "", 400, "w"},
		{"GET", path + "?w=0", "", 400, "w"},
		{"GET", path + "?w=100000", "", 400, "w"},
		{"GET", path + "?w=%zz", "", 400, "query"},
		{"DELETE", path, "", 405, "DELETE"},
	})
	upload := func(id int64, photo []byte, status int, want string) step {
		return step{
			"POST", "/api/v1/acts", actBody(id, u, g, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(photo)}), status, want,
		}
	}
	broken, stub := c.newID(), upload(c.newID(), photo[:20], 201, "{}") // broken is truncated after its header, stub inside it
	if c.opts.Strict {
		stub.status, stub.want = 400, "imgB64"
	}
	c.runSteps([]step{stub, upload(c.newID(), []byte(pixelBomb), 400, "imgB64")})
	if c.opts.Strict {
		c.runSteps([]step{upload(broken, photo[:len(photo)/2], 400, "damaged")})
		return
	}
	c.runSteps([]step{
		upload(broken, photo[:len(photo)/2], 201, "{}"),
		{"GET", fmt.Sprintf("/api/v1/acts/%d/image?w=320", broken), "", 422, "cannot be decoded"},
	})
	// A file that is not an image is stored, but served in a way that no browser executes.
	evil := `<svg xmlns="http://www.w3.org/2000/svg"><script>alert(1)</script></svg>`
	c.runSteps([]step{{"POST", "/api/v1/acts", actBody(unusedID, u, g, map[string]any{"imgB64": base64.StdEncoding.EncodeToString([]byte(evil))}), 201, "{}"}})
	resp := c.request("GET", fmt.Sprintf("/api/v1/acts/%d/image", unusedID), "")
	if resp.status != 200 || resp.body != evil || !isInertAttachment(resp.header) {
		c.t.Errorf("SVG: %d %v; want 200 and an attachment", resp.status, resp.header)
	}
}

// isInertAttachment reports whether a browser would save a response instead of running its scripts.
func isInertAttachment(h http.Header) bool {
	contentType := h.Get("Content-Type")
	if strings.Contains(contentType, "svg") || strings.Contains(contentType, "html") {
		return false
	}
	return strings.HasPrefix(h.Get("Content-Disposition"), "attachment")
}
