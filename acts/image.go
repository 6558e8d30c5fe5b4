package acts

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// imageType detects the content type of a photo. It returns "" for anything but an image that all
// browsers display. SVG does not count, because it can contain scripts.
func imageType(b []byte) string {
	switch t := http.DetectContentType(b); t {
	case "image/jpeg", "image/png", "image/gif", "image/webp":
		return t
	}
	return ""
}

// checkImage rejects an upload whose header claims more than maxPixels. If strict is set, it also
// rejects files that are not images or have no valid header.
func checkImage(photo []byte, kind string, strict bool) error {
	if kind == "" {
		if strict {
			return badRequest("imgB64: %s", describeNonImage(photo))
		}
		return nil
	}
	c, _, err := image.DecodeConfig(bytes.NewReader(photo))
	switch {
	case err == nil && int64(c.Width)*int64(c.Height) > maxPixels:
		return badRequest("imgB64: the photo has %d by %d pixels, more than %d; choose a smaller one", c.Width, c.Height, maxPixels)
	case strict && errors.As(err, new(jpeg.UnsupportedError)):
		return badRequest("imgB64: this kind of JPEG, such as 12-bit or arithmetic coding, is not supported; save it as a standard JPEG")
	case strict && (err != nil || c.Width < 1 || c.Height < 1):
		return badRequest("imgB64: the file is damaged: it starts like an %s, but its header cannot be read; choose the photo again, or a different one", kind)
	}
	return nil
}

// describeNonImage explains what an unsupported file is, and what to upload instead.
func describeNonImage(b []byte) string {
	const advice = "upload a JPEG, PNG, GIF or WebP"
	brand := ""
	if len(b) >= 12 && string(b[4:8]) == "ftyp" { // ISO/IEC 14496-12, 4.3
		brand = string(b[8:12])
	}

	hasPrefix := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(x string) bool { return bytes.HasPrefix(b, []byte(x)) })
	}

	switch {
	case len(b) == 0:
		return "the file is empty; " + advice
	case slices.Contains([]string{"heic", "heix", "heim", "heis", "hevc", "hevx", "mif1", "msf1"}, brand):
		return "the file is a HEIC photo, which most browsers cannot display; on the iPhone choose Settings > Camera > Formats > Most Compatible and take it again, or share it from the iPhone as a JPEG"
	case brand == "avif", brand == "avis":
		return "the file is an AVIF; save it as a JPEG"
	case brand != "":
		return "the file is a video; " + advice
	case hasPrefix("%PDF-"):
		return "the file is a PDF; save the picture in it as a JPEG"
	case hasPrefix("II*\x00", "MM\x00*"):
		return "the file is a TIFF or a raw photo, which browsers cannot display; save it as a JPEG"
	}

	return "the file is not an image; " + advice
}

// serveImage serves the photo of an act, or a thumbnail if the request has ?w=.
func (s *Service) serveImage(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}

	width, err := requestedWidth(r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}

	p, err := s.store.photo(r.Context(), id)
	if err == nil {
		p, err = s.sanitizedPhoto(r.Context(), id, p)
	}

	tag, isThumbnail := p.etag(), width > 0 && p.Type != ""
	if isThumbnail {
		tag += "-" + strconv.Itoa(width)
	}
	switch {
	case err != nil:
	case writeNotModified(w, r, tag):
		return
	case isThumbnail:
		err = s.serveThumbnail(w, r, p, width, tag)
	default:
		err = s.serveOriginal(w, r, p, tag)
	}

	var thumbErr thumbnailError
	switch {
	case errors.Is(err, errNotFound):
		writeError(w, http.StatusNotFound, "actId: there is no act with the ID %d", id)
	case errors.As(err, new(withheldError)):
		writeError(w, http.StatusForbidden, "actId %d: %v", id, err)
	case errors.As(err, &thumbErr):
		writeError(w, http.StatusUnprocessableEntity, "w: the photo of act %d %v; request it without w", id, thumbErr)
	case err != nil:
		s.handleError(w, r, err)
	}
}

// requestedWidth returns the thumbnail width for ?w=, or 0 if the parameter is absent.
func requestedWidth(r *http.Request) (int, error) {
	q, err := parseQuery(r)
	text := q.Get("w")
	if err != nil || text == "" {
		return 0, err
	}
	width, err := strconv.Atoi(text)
	if err != nil || width < minWidth || width > maxWidth {
		return 0, badRequest("w: expected a width from %d to %d, got %.40q", minWidth, maxWidth, text)
	}
	return roundUpWidth(width), nil
}

// writeNotModified responds with 304 if If-None-Match matches tag (RFC 9110, 13.1.2), before the
// photo is read or scaled. It reports whether it responded. If-Match takes precedence, so such
// requests are left to http.ServeContent.
func writeNotModified(w http.ResponseWriter, r *http.Request, tag string) bool {
	if r.Header.Get("If-Match") != "" {
		return false
	}
	for x := range strings.SplitSeq(r.Header.Get("If-None-Match"), ",") {
		if strings.TrimPrefix(strings.TrimSpace(x), "W/") == `"`+tag+`"` {
			setCacheHeaders(w.Header(), tag)
			w.WriteHeader(http.StatusNotModified)
			return true
		}
	}
	return false
}

// setCacheHeaders makes clients revalidate on every use, because the act may be deleted and its ID
// reused for another photo.
func setCacheHeaders(h http.Header, tag string) {
	h.Set("ETag", `"`+tag+`"`)
	h.Set("Cache-Control", "no-cache")
}

// setImageHeaders sets the content type and cache headers of a photo.
func setImageHeaders(h http.Header, contentType, tag string) {
	if contentType == "" { // browsers must not display or execute it
		contentType = "application/octet-stream"
		h.Set("Content-Disposition", "attachment")
	}
	h.Set("Content-Type", contentType)
	setCacheHeaders(h, tag)
}

func (s *Service) serveOriginal(w http.ResponseWriter, r *http.Request, p photo, tag string) error {
	data, reader, err := s.photos.get(r.Context(), p)
	if err != nil {
		return err
	}
	var content io.ReadSeeker = bytes.NewReader(data)
	if reader != nil {
		defer reader.Close()
		content = reader
	}
	setImageHeaders(w.Header(), p.Type, tag)
	s.sendPhoto(w, r, content)
	return nil
}

func (s *Service) serveThumbnail(w http.ResponseWriter, r *http.Request, p photo, width int, tag string) error {
	body, err := s.getThumbnail(r.Context(), p, width)
	if thumbErr := thumbnailError(""); err != nil && (!errors.As(err, &thumbErr) || thumbErr == errUndecodable) {
		return err
	}
	if body == nil {
		return s.serveOriginal(w, r, p, tag)
	}
	kind := http.DetectContentType(body)
	content, done, err := s.bufferResponse(body)
	if err != nil {
		return err
	}
	defer done()
	setImageHeaders(w.Header(), kind, tag)
	s.sendPhoto(w, r, content)
	return nil
}

// sendPhoto serves a photo. If reading fails partway, it aborts the response so that the client
// sees the truncation.
func (s *Service) sendPhoto(w http.ResponseWriter, r *http.Request, content io.ReadSeeker) {
	reader := &errorTrackingReader{ReadSeeker: content}
	sentError := serveContent(w, r, reader)
	err := reader.readErr.Load()
	if err == nil || sentError {
		return
	}
	if r.Context().Err() == nil {
		s.log.Error("aborted photo response", "path", r.URL.Path, "reason", *err)
	}
	panic(http.ErrAbortHandler)
}

// serveContent wraps http.ServeContent, which handles ranges and conditional requests using the
// headers already set. It reports whether it sent an error response.
func serveContent(w http.ResponseWriter, r *http.Request, content io.ReadSeeker) (failed bool) {
	x := &jsonErrorWriter{ResponseWriter: w}
	http.ServeContent(x, r, "", time.Time{}, content)
	return x.failed
}

// errorTrackingReader records read errors, which http.ServeContent does not report. The error is
// stored atomically because multi-range responses are read from another goroutine. ServeContent
// never reads past the expected size, so EOF means that the photo is truncated.
type errorTrackingReader struct {
	io.ReadSeeker
	readErr atomic.Pointer[error]
}

func (r *errorTrackingReader) Read(b []byte) (int, error) {
	n, err := r.ReadSeeker.Read(b)
	if err == io.EOF && n == 0 {
		truncated := fmt.Errorf("photo is truncated: %w", io.ErrUnexpectedEOF)
		r.readErr.Store(&truncated)
	} else if err != nil && err != io.EOF {
		r.readErr.Store(&err)
	}
	return n, err
}

// jsonErrorWriter converts the error responses of http.ServeContent to the API's JSON format.
type jsonErrorWriter struct {
	http.ResponseWriter
	failed bool
}

func (w *jsonErrorWriter) WriteHeader(status int) {
	if w.failed = status >= 400; !w.failed {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	message := "the photo could not be read; try again"
	switch status {
	case http.StatusRequestedRangeNotSatisfiable:
		message = "Range: not satisfiable; see Content-Range for the size in bytes"
	case http.StatusPreconditionFailed:
		message = "If-Match: the ETag does not match; omit the header to get the current version"
	}
	w.Header().Del("Content-Disposition")
	writeError(w.ResponseWriter, status, "%s", message)
}

func (w *jsonErrorWriter) Write(b []byte) (int, error) {
	if w.failed {
		return len(b), nil
	}
	return w.ResponseWriter.Write(b)
}
