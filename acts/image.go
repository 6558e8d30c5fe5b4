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

// imageType is the type of a photo by its content, empty for what is no image that
// browsers show. SVG is text that can hold scripts, and is none.
func imageType(b []byte) string {
	switch t := http.DetectContentType(b); t {
	case "image/jpeg", "image/png", "image/gif", "image/webp":
		return t
	}
	return ""
}

// checkImage refuses an upload of that type whose head claims more pixels than anybody
// should have to decode and, where strict, what is no image or has no head.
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

// describeNonImage says what a file is that is none of the images which every browser shows.
func describeNonImage(b []byte) string {
	const advice = "give a JPEG, PNG, GIF or WebP"
	brand := ""
	if len(b) >= 12 && string(b[4:8]) == "ftyp" { // ISO/IEC 14496-12, 4.3
		brand = string(b[8:12])
	}
	hasPrefix := func(beginnings ...string) bool {
		return slices.ContainsFunc(beginnings, func(x string) bool { return bytes.HasPrefix(b, []byte(x)) })
	}
	switch {
	case len(b) == 0:
		return "is empty; " + advice
	case slices.Contains([]string{"heic", "heix", "heim", "heis", "hevc", "hevx", "mif1", "msf1"}, brand):
		return "is a HEIC photo, which most browsers do not show; on the iPhone choose Settings > Camera > Formats > Most Compatible and take it again, or share it from there as a JPEG"
	case brand == "avif", brand == "avis":
		return "is an AVIF; save it as a JPEG"
	case brand != "":
		return "is a film; " + advice
	case hasPrefix("%PDF-"):
		return "is a PDF; save the picture in it as a JPEG"
	case hasPrefix("II*\x00", "MM\x00*"):
		return "is a TIFF or a raw photo, which browsers do not show; save it as a JPEG"
	}
	return "is no image; " + advice
}

// serveImage answers with the photo of an act or, with ?w=, with a smaller one.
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
	tag, small := p.etag(), width > 0 && p.Type != ""
	if small {
		tag += "-" + strconv.Itoa(width)
	}
	switch {
	case err != nil:
	case writeNotModified(w, r, tag):
		return
	case small:
		err = s.serveThumbnail(w, r, p, width, tag)
	default:
		err = s.serveOriginal(w, r, p, tag)
	}
	var reqErr thumbnailError
	switch {
	case errors.Is(err, errNotFound):
		writeError(w, http.StatusNotFound, "actId: there is no %d", id)
	case errors.As(err, new(withheldError)):
		writeError(w, http.StatusForbidden, "actId %d: %v", id, err)
	case errors.As(err, &reqErr):
		writeError(w, http.StatusUnprocessableEntity, "w: the photo of %d %v; ask for it without w", id, reqErr)
	case err != nil:
		s.handleError(w, r, err)
	}
}

// requestedWidth is what ?w= comes to; 0 without it.
func requestedWidth(r *http.Request) (int, error) {
	q, err := parseQuery(r)
	text := q.Get("w")
	if err != nil || text == "" {
		return 0, err
	}
	width, err := strconv.Atoi(text)
	if err != nil || width < minWidth || width > maxWidth {
		return 0, badRequest("w: %.40q is not a width from %d to %d; give one, or leave it out", text, minWidth, maxWidth)
	}
	return roundUpWidth(width), nil
}

// writeNotModified answers who has it already (RFC 9110, 13.1.2), before anything is read or
// made. If-Match comes before that, and is the library's.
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

// setCacheHeaders: it is asked for again each time, with its tag. The same number may have
// another photo by then, or none.
func setCacheHeaders(h http.Header, tag string) {
	h.Set("ETag", `"`+tag+`"`)
	h.Set("Cache-Control", "no-cache")
}

// setImageHeaders say what it is and that it is nothing else.
func setImageHeaders(h http.Header, contentType, tag string) {
	if contentType == "" { // neither shown nor run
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
	if reqErr := thumbnailError(""); err != nil && (!errors.As(err, &reqErr) || reqErr == errUndecodable) {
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

// sendPhoto serves a photo; where it can not be read to its end the client sees one that is
// cut off.
func (s *Service) sendPhoto(w http.ResponseWriter, r *http.Request, content io.ReadSeeker) {
	from := &errorTrackingReader{ReadSeeker: content}
	responded := serveContent(w, r, from)
	err := from.readErr.Load()
	if err == nil || responded {
		return
	}
	if r.Context().Err() == nil {
		s.log.Error("photo cut off", "path", r.URL.Path, "reason", *err)
	}
	panic(http.ErrAbortHandler)
}

// serveContent answers ranges and tags as the headers before it say; it says whether it
// has answered an error.
func serveContent(w http.ResponseWriter, r *http.Request, content io.ReadSeeker) (failed bool) {
	x := &jsonErrorWriter{ResponseWriter: w}
	http.ServeContent(x, r, "", time.Time{}, content)
	return x.failed
}

// errorTrackingReader remembers why it could not be read: the library does not say, and reads from
// another goroutine where there are several ranges. It never asks for more than there was,
// so that an end is one that came too early.
type errorTrackingReader struct {
	io.ReadSeeker
	readErr atomic.Pointer[error]
}

func (x *errorTrackingReader) Read(b []byte) (int, error) {
	n, err := x.ReadSeeker.Read(b)
	if err == io.EOF && n == 0 {
		early := fmt.Errorf("it ends too early: %w", io.ErrUnexpectedEOF)
		x.readErr.Store(&early)
	} else if err != nil && err != io.EOF {
		x.readErr.Store(&err)
	}
	return n, err
}

// jsonErrorWriter gives errors of the library the shape that ours have.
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
		message = "Range: is not a part of it; Content-Range says how many bytes it has"
	case http.StatusPreconditionFailed:
		message = "If-Match: it is another one now; leave the header out to get that"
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
