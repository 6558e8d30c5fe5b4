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

// listBufferSize is what is written to the connection at once, in bytes.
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
		writeError(w, http.StatusRequestEntityTooLarge, "%d acts are asked for; at most %d are given at once: use ?start= and &end=", end-start+1, pageLimit)
	case n == 0:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		s.serveActsPage(w, r, pageRequest{name, version, start, end, q.Get("images") != "0"})
	}
}

// pageRequest of a category, as it is at a version.
type pageRequest struct {
	category            string
	version, start, end int64
	images              bool
}

// serveActsPage answers from memory where the page is small and that may be lent, else act by act.
func (s *Service) serveActsPage(w http.ResponseWriter, r *http.Request, p pageRequest) {
	key := fmt.Sprintf("page/%q/%d/%d/%d/%t", p.category, p.version, p.start, p.end, p.images)
	if e, ok := s.photos.cache.get(key); ok {
		if release, ok := s.reserveMemory(int64(len(e.body))); ok {
			defer release()
			w.Write(e.body) // the client is gone where this fails
			return
		}
	}
	list, err := s.readPageActs(r.Context(), p) // as new as the version, or newer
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
	default: // the client sees an answer that is cut off
		if r.Context().Err() == nil && !responseWriteFailed(w) {
			s.log.Error("list cut off", "category", p.category, "reason", err)
		}
		panic(http.ErrAbortHandler)
	}
}

// servePageFromMemory answers with a page that is made in memory, and keeps it; false where it is too
// large for that or nothing may be lent. What is lent has come back by then.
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
	body, all, err := s.renderPage(r.Context(), list, max(n, maxInMemory), images)
	switch {
	case errors.Is(err, errBufferFull):
		return false
	case err != nil:
		s.handleError(w, r, err)
		return true
	case all: // else the photo of an act was not there: where the act is, it may be there again
		s.photos.cache.put(key, body, nil)
	}
	w.Write(body)
	return true
}

// maxCachedPageSize is the largest page that is kept, in bytes.
const maxCachedPageSize = 256 << 10

// estimatePageSize of a page in bytes, about: a text with much to escape is longer.
func estimatePageSize(list []act, images bool) (n int64) {
	const fields = 256 // names and numbers
	for _, a := range list {
		n += fields + int64(len(a.Caption)+len(a.Username)+len(a.Category)) + a.LongText
		if images {
			n += int64(base64.StdEncoding.EncodedLen(int(a.Photo.Size)))
		}
	}
	return n
}

// renderPage is a page in memory, to be kept until its category changes where all acts are
// in it; errBufferFull beyond its limit.
func (s *Service) renderPage(ctx context.Context, list []act, limit int64, images bool) (body []byte, all bool, err error) {
	out := limitedBuffer{limit: int(limit)}
	if all, err = s.writeActList(ctx, &out, list, nil, images); err != nil {
		return nil, false, err
	}
	return bytes.Clone(out.b.Bytes()), all, nil // no more than its length
}

// streamPage sends a page act by act. Whatever its photos and texts are, what waits for the
// client in memory is a buffer, and texts of maxInMemory at most. Room on disk for the rest is
// taken before anything is sent: for the long texts as they are in the database, quoted or
// not.
func (s *Service) streamPage(ctx context.Context, w http.ResponseWriter, list []act, images bool) error {
	var textBytes, long, longest int64
	for _, a := range list {
		textBytes += int64(len(a.Username) + len(a.Caption))
		long, longest = long+a.longFieldsSize(), max(longest, a.longFieldsSize())
	}
	var spooled []*io.SectionReader
	x := &spool{}
	if textBytes > maxInMemory {
		var err error
		x, err = s.buildSpool(ctx, func(x *spool) (err error) {
			spooled, err = spoolActFields(x, list)
			return err
		})
		if err != nil {
			return err
		}
	}
	defer x.Close()
	if n := x.n + min(long, max(longest, longTextBatchSize)); n > maxInMemory {
		if err := x.reserveDisk(s.responseDiskBudget, maxSpooledResponses, n); err != nil {
			return err
		}
	}
	_, err := s.writeActList(ctx, w, list, spooled, images)
	return err
}

// spoolActFields moves the texts of a list to disk: where those of each act are. What is too
// long for a list stays in the database until its turn.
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

// writeActList writes a list act by act: however large its photos are, it holds a buffer of
// each at a time. An act that was removed meanwhile is left out, and not all are written.
// aside are the fields of acts where they have been moved to disk.
func (s *Service) writeActList(ctx context.Context, into io.Writer, list []act, spooled []*io.SectionReader, images bool) (all bool, err error) {
	out := bufio.NewWriterSize(into, listBufferSize)
	out.WriteByte('[')
	first := true
	all = true
	if spooled == nil {
		spooled = make([]*io.SectionReader, len(list))
	}
	long, next := &spool{}, 0 // the long texts up to next have been read into it
	defer func() { long.Close() }()
	for i, a := range list {
		if a.LongText > 0 && i >= next {
			x, end, err := s.spoolLongTexts(ctx, list, i, spooled)
			if err != nil {
				return false, err
			}
			long.Close()
			long, next = x, end
		}
		wrote, err := s.writeAct(ctx, out, a, spooled[i], images, first)
		if err != nil {
			return false, fmt.Errorf("act %d: %w", a.ID, err)
		}
		first, all = first && !wrote, all && wrote
	}
	out.WriteString("]\n")
	return all, out.Flush()
}

func (s *Service) writeAct(ctx context.Context, out *bufio.Writer, a act, spooled *io.SectionReader, images, first bool) (wrote bool, err error) {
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
			return false, nil // it was not there when they were read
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
	if _, err = io.Copy(out, spooled); err != nil { // through the buffer of out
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
		n, err := io.CopyBuffer(e, struct{ io.Reader }{reader}, *buffer) // its WriteTo would take 1 MiB
		if err == nil && n < a.Photo.Size {
			err = fmt.Errorf("read photo: it ends too early: %w", io.ErrUnexpectedEOF)
		}
		if err != nil {
			return true, err
		}
		e.Close()
	}
	_, err = out.WriteString(`"}`)
	return true, err
}

// writeActFields writes what is listed of an act, without the bracket at the end: its photo
// may follow.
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

// longTextBatchSize is how many bytes of long texts are read at once; a longer one is read alone.
const longTextBatchSize = 1 << 20

// longFieldsSize is how many bytes of texts are written of an act that has long ones.
func (a act) longFieldsSize() int64 {
	if a.LongText == 0 {
		return 0
	}
	return a.LongText + int64(len(a.Category))
}

// spoolLongTexts reads the long texts of a list from one on, as many as go together, and sets
// aside the fields of their acts, but not of those that were removed meanwhile. The rest,
// from next on, is for another call.
func (s *Service) spoolLongTexts(ctx context.Context, list []act, from int, spooled []*io.SectionReader) (x *spool, next int, err error) {
	var photos []string
	at, n := map[string]int{}, int64(0)
	for next = from; next < len(list); next++ {
		a := list[next]
		if a.LongText == 0 {
			continue
		}
		if n += a.longFieldsSize(); n > longTextBatchSize && len(photos) > 0 {
			break
		}
		photos, at[a.Photo.Key] = append(photos, a.Photo.Key), next
	}
	begins, ends := map[int]int64{}, map[int]int64{}
	x, err = s.buildSpool(ctx, func(x *spool) error {
		return s.store.visitTexts(ctx, photos, func(photo, username, caption string) error {
			i := at[photo]
			a := list[i]
			a.Username, a.Caption, begins[i] = username, caption, x.n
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

// writeBase64 encodes straight into the buffer of out, a piece at a time.
func writeBase64(out *bufio.Writer, b []byte) {
	const chunkSize = listBufferSize / 8 * 3 // a multiple of 3: half a buffer when it is encoded
	for len(b) > 0 {
		n := min(len(b), chunkSize)
		if out.Available() < base64.StdEncoding.EncodedLen(n) {
			out.Flush() // an error of it stays in out
		}
		text := base64.StdEncoding.AppendEncode(out.AvailableBuffer(), b[:n])
		out.Write(text)
		b = b[n:]
	}
}
