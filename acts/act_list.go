package acts

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// listBufferSize is the size in bytes of the write buffer for a list of acts.
const listBufferSize = 32 << 10

func (s *Service) listActs(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}

	name, n, version, err := s.lookUpCategory(r)
	if err != nil {
		s.writeResult(w, r, 0, "category", name, err)
		return
	}

	start, end, err := parseRange(q, n)
	switch {
	case err != nil:
		s.handleError(w, r, err)
	case end-start+1 > pageLimit:
		writeError(w, http.StatusRequestEntityTooLarge,
			"too many acts requested (%d); at most %d can be listed at once: use ?start= and &end=", end-start+1, pageLimit)
	case n == 0:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		s.serveActsPage(w, r, pageRequest{name, version, start, end, q.Get("images") != "0"})
	}
}

// pageRequest identifies a range of acts in one version of a category.
type pageRequest struct {
	category            string
	version, start, end int64
	images              bool
}

// serveActsPage serves a page from memory if it is small and memory can be reserved for it.
// Otherwise it streams the page act by act.
func (s *Service) serveActsPage(w http.ResponseWriter, r *http.Request, p pageRequest) {
	key := fmt.Sprintf("page/%q/%d/%d/%d/%t", p.category, p.version, p.start, p.end, p.images)
	if e, ok := s.photos.cache.get(key); ok {
		if release, ok := s.reserveMemory(int64(len(e.body))); ok {
			defer release()
			w.Write(e.body) // fails only if the client has disconnected
			return
		}
	}

	list, err := s.readPageActs(r.Context(), p) // at least as new as p.version
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	if s.servePageFromMemory(w, r, key, list, p.images) {
		return
	}

	err = s.streamPage(r.Context(), w, list, p.images)
	switch {
	case err == nil:
	case !responseStarted(w):
		s.handleError(w, r, err)
	default: // abort, so that the client sees a truncated response
		if r.Context().Err() == nil && !responseWriteFailed(w) {
			s.log.Error("aborted list response", "category", p.category, "reason", err)
		}
		panic(http.ErrAbortHandler)
	}
}

// servePageFromMemory renders a page in memory, caches it and sends it. It returns false if the
// page is too large or no memory can be reserved. The reservation is released before it returns.
func (s *Service) servePageFromMemory(w http.ResponseWriter, r *http.Request, key string, list []act, images bool) (responded bool) {
	n := estimatePageSize(list, images)
	if n > maxCachedPageSize {
		return false
	}

	release, ok := s.reserveMemory(n)
	if !ok {
		return false
	}
	defer release()

	body, complete, err := s.renderPage(r.Context(), list, max(n, maxInMemory), images)
	switch {
	case errors.Is(err, errBufferFull):
		return false
	case err != nil:
		s.handleError(w, r, err)
		return true
	case complete: // do not cache a page with a missing photo, which may become readable again
		s.photos.cache.put(key, body, nil)
	}

	w.Write(body)
	return true
}

// maxCachedPageSize is the size in bytes of the largest page that is cached.
const maxCachedPageSize = 256 << 10

// estimatePageSize returns the approximate size of a page in bytes. Text that needs much escaping
// makes the page larger.
func estimatePageSize(list []act, images bool) (n int64) {
	const fields = 256 // field names and numbers
	for _, a := range list {
		n += fields + int64(len(a.Caption)+len(a.Username)+len(a.Category)) + a.LongText
		if images {
			n += int64(base64.StdEncoding.EncodedLen(int(a.Photo.Size)))
		}
	}
	return n
}

// renderPage renders a page in memory, and returns errBufferFull if it exceeds limit. If complete
// is true, no act was left out and the page can be cached until its category changes.
func (s *Service) renderPage(ctx context.Context, list []act, limit int64, images bool) (body []byte, complete bool, err error) {
	out := limitedBuffer{limit: int(limit)}
	if complete, err = s.writeActList(ctx, &out, list, nil, images); err != nil {
		return nil, false, err
	}
	return bytes.Clone(out.b.Bytes()), complete, nil // drop the spare capacity
}

// streamPage sends a page act by act. However large the photos and texts are, a slow client holds
// only one buffer and at most maxInMemory bytes of text in memory. Disk space for the rest is
// reserved before anything is sent. Long texts are counted at their size in the database, before
// quoting.
func (s *Service) streamPage(ctx context.Context, w http.ResponseWriter, list []act, images bool) error {
	var textBytes, long, longest int64
	for _, a := range list {
		textBytes += int64(len(a.Username) + len(a.Caption))
		long, longest = long+a.longFieldsSize(), max(longest, a.longFieldsSize())
	}

	var spooled []*io.SectionReader
	buffer := &spool{}
	if textBytes > maxInMemory {
		var err error
		buffer, err = s.buildSpool(ctx, func(buffer *spool) (err error) {
			spooled, err = spoolActFields(buffer, list)
			return err
		})
		if err != nil {
			return err
		}
	}
	defer buffer.Close()

	if n := buffer.n + min(long, max(longest, longTextBatchSize)); n > maxInMemory {
		if err := buffer.reserveDisk(s.responseDiskBudget, maxSpooledResponses, n); err != nil {
			return err
		}
	}

	_, err := s.writeActList(ctx, w, list, spooled, images)
	return err
}

// spoolActFields moves the text fields of a list to disk, and returns the section for each act.
// Long texts stay in the database until they are needed.
func spoolActFields(x *spool, list []act) ([]*io.SectionReader, error) {
	ends := make([]int64, len(list))
	for i := range list {
		if a := &list[i]; a.LongText == 0 {
			if err := writeActFields(x, *a); err != nil {
				return nil, err
			}
			a.Username, a.Caption = "", ""
		}
		ends[i] = x.n
	}

	if err := x.flush(); err != nil {
		return nil, err
	}

	x.buf = nil
	sections, begin := make([]*io.SectionReader, len(list)), int64(0)
	for i, end := range ends {
		if end > begin {
			var err error
			if sections[i], err = x.section(begin, end); err != nil {
				return nil, err
			}
		}
		begin = end
	}

	return sections, nil
}

// writeActList writes a list act by act, and buffers only part of one photo at a time. Acts that
// were deleted in the meantime are left out, and then complete is false. spooled holds the fields
// of the acts that were moved to disk.
func (s *Service) writeActList(
	ctx context.Context, dst io.Writer, list []act, spooled []*io.SectionReader, images bool,
) (complete bool, err error) {
	out := bufio.NewWriterSize(dst, listBufferSize)
	out.WriteByte('[')

	first := true
	complete = true
	if spooled == nil {
		spooled = make([]*io.SectionReader, len(list))
	}

	longTexts, next := &spool{}, 0 // longTexts holds the long texts of the acts before next
	defer func() { longTexts.Close() }()

	for i, a := range list {
		if a.LongText > 0 && i >= next {
			x, end, err := s.spoolLongTexts(ctx, list, i, spooled)
			if err != nil {
				return false, err
			}
			longTexts.Close()
			longTexts, next = x, end
		}

		wrote, err := s.writeAct(ctx, out, a, spooled[i], images, first)
		if err != nil {
			return false, fmt.Errorf("act %d: %w", a.ID, err)
		}
		first, complete = first && !wrote, complete && wrote
	}

	out.WriteString("]\n")
	return complete, out.Flush()
}

func (s *Service) writeAct(
	ctx context.Context, out *bufio.Writer, a act, spooled *io.SectionReader, images, first bool,
) (wrote bool, err error) {
	var data []byte
	var reader io.ReadSeekCloser
	if images && a.Withheld == "" {
		data, reader, err = s.photos.get(ctx, a.Photo)
		if errors.Is(err, errNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}

		if reader != nil {
			defer reader.Close()
		}
	}

	if spooled == nil {
		if a.LongText > 0 {
			return false, nil // the act was deleted before its texts were read
		}

		x := &spool{dir: s.spoolDir}
		defer x.Close()

		if err := writeActFields(x, a); err != nil {
			return false, err
		}
		if spooled, err = x.section(0, x.n); err != nil {
			return false, err
		}
	}

	if !first {
		out.WriteByte(',')
	}

	if _, err = io.Copy(out, spooled); err != nil { // uses the buffer of out
		return true, err
	}
	if !images {
		return true, out.WriteByte('}')
	}

	if a.Withheld != "" {
		fmt.Fprintf(out, `,"imgWithheld":%q`, a.Withheld)
	}

	out.WriteString(`,"imgB64":"`)
	if reader == nil {
		writeBase64(out, data)
	} else {
		buffer := copyBuffers.Get().(*[]byte)
		defer copyBuffers.Put(buffer)

		e := base64.NewEncoder(base64.StdEncoding, out)
		n, err := io.CopyBuffer(e, struct{ io.Reader }{reader}, *buffer) // hide WriteTo, which would allocate 1 MiB
		if err == nil && n < a.Photo.Size {
			err = fmt.Errorf("read photo: truncated: %w", io.ErrUnexpectedEOF)
		}
		if err != nil {
			return true, err
		}
		e.Close()
	}

	_, err = out.WriteString(`"}`)
	return true, err
}

// writeActFields writes the JSON fields of an act without the closing brace, so that the photo can
// follow.
func writeActFields(x *spool, a act) error {
	fmt.Fprintf(x, `{"actId":%d,"timestamp":%q,"upvotes":%d`, a.ID, a.Timestamp, a.Upvotes)
	for _, f := range []struct{ name, text string }{{"username", a.Username}, {"categoryName", a.Category}, {"caption", a.Caption}} {
		fmt.Fprintf(x, `,%q:`, f.name)
		if err := x.writeString(f.text); err != nil {
			return err
		}
	}
	return nil
}

// longTextBatchSize is how many bytes of long texts are read per query. A larger text is read on
// its own.
const longTextBatchSize = 1 << 20

// longFieldsSize returns the size of the text fields of an act with long texts, and 0 for other
// acts.
func (a act) longFieldsSize() int64 {
	if a.LongText == 0 {
		return 0
	}
	return a.LongText + int64(len(a.Category))
}

// spoolLongTexts reads one batch of long texts, starting at list[from], and spools the fields of
// their acts. It skips acts that were deleted in the meantime. The following batch starts at
// list[next].
func (s *Service) spoolLongTexts(ctx context.Context, list []act, from int, spooled []*io.SectionReader) (x *spool, next int, err error) {
	var photos []string
	indexByPhoto, n := map[string]int{}, int64(0)
	for next = from; next < len(list); next++ {
		a := list[next]
		if a.LongText == 0 {
			continue
		}

		n += a.longFieldsSize()
		if n > longTextBatchSize && len(photos) > 0 {
			break
		}

		photos = append(photos, a.Photo.Key)
		indexByPhoto[a.Photo.Key] = next
	}

	begins, ends := map[int]int64{}, map[int]int64{}
	x, err = s.buildSpool(ctx, func(x *spool) error {
		return s.store.visitTexts(ctx, photos, func(photo, username, caption string) error {
			i := indexByPhoto[photo]
			a := list[i]
			a.Username = username
			a.Caption = caption
			begins[i] = x.n
			err := writeActFields(x, a)
			ends[i] = x.n
			return err
		})
	})
	if err != nil {
		return nil, 0, err
	}

	for i, end := range ends {
		if spooled[i], err = x.section(begins[i], end); err != nil {
			x.Close()
			return nil, 0, err
		}
	}

	return x, next, nil
}

// writeBase64 encodes b in chunks, directly into the buffer of out.
func writeBase64(out *bufio.Writer, b []byte) {
	const chunkSize = listBufferSize / 8 * 3 // a multiple of 3 that encodes to half a buffer
	for len(b) > 0 {
		n := min(len(b), chunkSize)
		if out.Available() < base64.StdEncoding.EncodedLen(n) {
			out.Flush() // out remembers any error
		}
		text := base64.StdEncoding.AppendEncode(out.AvailableBuffer(), b[:n])
		out.Write(text)
		b = b[n:]
	}
}
