package acts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxInMemory is the largest body that is read directly into memory. Larger bodies are spooled
	// to disk, so that a thousand slow clients cost only their buffers.
	maxInMemory = 64 << 10
	// bodyDrainTimeout is how long the rest of a body is read after the disk is full. net/http
	// reads at most 256 KiB of it.
	bodyDrainTimeout = time.Second
	// copyBufferSize is the size in bytes of the buffer that copies a body to disk.
	copyBufferSize = 8 << 10
	// decodingCost is the memory that a body needs from decoding until its photo is stored, as a
	// multiple of its length. It covers the body, the photo and the buffers of the S3 client.
	decodingCost = 2
	// maxDecoding is the memory limit in bytes for all bodies being decoded. It fits three of the
	// default maximum size, and is raised if a single body needs more.
	maxDecoding = 84 << 20
	// bodyIdleTimeout is how long a client may pause while it sends a body.
	bodyIdleTimeout = 15 * time.Second
	// minBodyRate is the minimum average upload rate in bytes per second. It applies after
	// bodyGracePeriod.
	minBodyRate     = 4 << 10
	bodyGracePeriod = 30 * time.Second
)

// errBodyTooSlow means that the client stalled or fell below minBodyRate.
var errBodyTooSlow = errors.New("request body arrived too slowly")

var copyBuffers = sync.Pool{New: func() any { b := make([]byte, copyBufferSize); return &b }}

// readBody reads the whole request body, enforcing the minimum rate, and then reserves memory for
// decoding it. The body is valid until release is called. An error is either a requestError or a
// local failure.
func (s *Service) readBody(w http.ResponseWriter, r *http.Request) (body []byte, release func(), err error) {
	if err := checkContentType(r.Header); err != nil {
		return nil, nil, rejectUnreadBody(w, r, err)
	}
	if r.ContentLength > s.maxBody {
		return nil, nil, rejectUnreadBody(w, r, bodyTooLarge(s.maxBody))
	}

	reader := &minRateReader{
		r:     http.MaxBytesReader(w, r.Body, s.maxBody),
		c:     http.NewResponseController(w),
		begin: time.Now(),
		idle:  s.bodyIdleTimeout,
	}
	defer func() {
		switch {
		case err == nil:
			reader.c.SetReadDeadline(time.Time{})
		case errors.Is(err, errStorage): // keep reading briefly: a client that is still sending might miss the response
			reader.c.SetReadDeadline(time.Now().Add(bodyDrainTimeout))
		default: // stop net/http from waiting for the rest of the body
			reader.c.SetReadDeadline(time.Now())
		}
	}()

	if r.ContentLength >= 0 && r.ContentLength <= maxInMemory {
		b, err := io.ReadAll(reader)
		return b, func() {}, mapBodyError(err)
	}

	body, err = s.spoolBody(reader)
	if tooLarge := (*http.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		discardBody(w, r)
	}
	if err != nil {
		return nil, nil, mapBodyError(err)
	}

	cost := int64(len(body)) * decodingCost
	if err := s.decodeBudget.Acquire(r.Context(), cost); err != nil {
		unix.Munmap(body)
		return nil, nil, err
	}

	return body, func() {
		unix.Munmap(body)
		s.decodeBudget.Release(cost)
	}, nil
}

// spoolBody copies a body to an unlinked file and maps it into memory.
func (s *Service) spoolBody(from io.Reader) ([]byte, error) {
	f, err := os.CreateTemp(s.spoolDir, "upload-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStorage, err)
	}
	defer f.Close()

	os.Remove(f.Name()) // the file exists while it is open or mapped
	buffer := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(buffer)

	n, err := io.CopyBuffer(diskWriter{f}, from, *buffer)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, badRequest("body: empty; expected JSON")
	}

	b, err := unix.Mmap(int(f.Fd()), 0, int(n), unix.PROT_READ, unix.MAP_PRIVATE)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStorage, err)
	}

	return b, nil
}

// errStorage marks a failure of the local disk, as opposed to a client error.
var errStorage = errors.New("cannot write to disk")

// diskWriter wraps write errors in errStorage. It also hides ReadFrom, so that io.CopyBuffer uses
// the given buffer.
type diskWriter struct{ f *os.File }

func (w diskWriter) Write(p []byte) (int, error) {
	n, err := w.f.Write(p)
	if err != nil {
		err = fmt.Errorf("%w: %w", errStorage, err)
	}
	return n, err
}

// minRateReader fails with errBodyTooSlow if the client stalls or sends too slowly.
type minRateReader struct {
	r     io.Reader
	c     *http.ResponseController
	begin time.Time
	idle  time.Duration
	n     int64
}

func (m *minRateReader) Read(b []byte) (int, error) {
	m.c.SetReadDeadline(time.Now().Add(m.idle)) // not supported by httptest.ResponseRecorder
	n, err := m.r.Read(b)
	m.n += int64(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, errBodyTooSlow
	}
	if took := time.Since(m.begin); err == nil && took > bodyGracePeriod && float64(m.n) < minBodyRate*took.Seconds() {
		return n, errBodyTooSlow
	}
	return n, err
}

// drainUnusedBody keeps a body that no handler reads from delaying the response. GET and DELETE may
// have a small body, and for other methods net/http reads what is left before it responds.
func (s *Service) drainUnusedBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength == 0 {
		return
	}
	c := http.NewResponseController(w)
	c.SetReadDeadline(time.Now().Add(s.bodyIdleTimeout)) // readBody may replace this deadline
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodDelete {
		return
	}
	if r.ContentLength <= maxInMemory {
		if n, err := io.Copy(io.Discard, io.LimitReader(r.Body, maxInMemory+1)); err == nil && n <= maxInMemory { // fully drained
			c.SetReadDeadline(time.Time{})
			return
		}
	}
	w.Header().Set("Connection", "close") // respond without waiting for the rest, which may arrive until the deadline
}

func (s *Service) addAct(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release() // the photo is in memory until it is stored
	a, photo, err := parseAct(body, s.maxPhoto)
	if err == nil {
		photo, err = s.preparePhoto(&a, photo)
	}
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	s.storeAct(w, r, a, photo)
}

// storeAct stores the photo before the act, so that an act never lacks its photo. If the act is
// rejected, the photo is deleted.
func (s *Service) storeAct(w http.ResponseWriter, r *http.Request, a act, body []byte) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()

	err := s.resolveActNames(ctx, &a, cmp.Or(s.origin, requestOrigin(r)))
	if err == nil {
		err = s.authorizeUser(r, a.Username)
	}
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	if err := s.limitWrite(r, a.Username, uploadLimit); err != nil {
		s.handleError(w, r, err)
		return
	}
	if err := s.checkStorage(ctx, len(body)+len(a.Caption)+actOverhead); err != nil {
		s.handleError(w, r, err)
		return
	}

	a.Photo.Key = newPhotoKey()
	if err := s.photos.put(ctx, a.Photo.Key, a.Photo.Type, body); err != nil {
		s.writeInternalError(w, r, err)
		return
	}

	field, err := s.store.addAct(ctx, a, s.users.isRemote())
	if err != nil && !errors.Is(err, errOutcomeUnknown) { // definitely rejected; if the outcome is unknown, leave the photo to the sweeper
		s.photos.remove(ctx, s.log, a.Photo.Key)
	}

	value := map[string]string{"username": a.Username, "categoryName": a.Category, "actId": fmt.Sprint(a.ID)}[field]
	s.writeResult(w, r, http.StatusCreated, field, value, err)
}

// resolveActNames replaces an act's username and category with their stored forms.
func (s *Service) resolveActNames(ctx context.Context, a *act, origin string) (err error) {
	if a.Username, err = s.users.resolveUser(ctx, a.Username, origin); err == nil {
		a.Category, err = s.store.resolveName(ctx, categoriesTable, a.Category)
	}
	return err
}

// mapBodyError converts an error from reading the body to a requestError.
func mapBodyError(err error) error {
	var tooLarge *http.MaxBytesError
	var reqErr *requestError
	switch {
	case err == nil, errors.As(err, &reqErr), errors.Is(err, errStorage):
		return err
	case errors.As(err, &tooLarge):
		return bodyTooLarge(tooLarge.Limit)
	case errors.Is(err, errBodyTooSlow):
		return newRequestError(http.StatusRequestTimeout, "body: the upload was too slow; send at least %d bytes a second", minBodyRate)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return badRequest("body: shorter than its Content-Length; send the whole body")
	}
	return badRequest("body: cannot be read; send it with a Content-Length or with chunked encoding")
}

func bodyTooLarge(limit int64) error {
	return newRequestError(http.StatusRequestEntityTooLarge,
		"body: larger than %d bytes; a photo can be at most %d MiB, so send a smaller one", limit, maxPhotoForBody(limit)>>20)
}

// checkContentType rejects a body that is declared as something other than JSON. A missing header
// is accepted, and so are the defaults of curl -d (a form) and fetch (plain text).
func checkContentType(h http.Header) error {
	value := h.Get("Content-Type")
	if value == "" {
		return nil
	}
	switch t, _, err := mime.ParseMediaType(value); {
	case err != nil:
	case t == "application/json", t == "application/x-www-form-urlencoded", t == "text/plain":
		return nil
	}
	return newRequestError(http.StatusUnsupportedMediaType,
		"Content-Type: %.80q is not supported; send application/json, or omit the header", value)
}
