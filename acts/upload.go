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
	// maxInMemory is the largest body that is read into memory before it is known to
	// come whole; a larger one waits on disk, so that a thousand slow clients cost
	// buffers and not bodies.
	maxInMemory = 64 << 10
	// bodyDrainTimeout is how long the rest of a body is read that there is no room for; net/http
	// reads 256 KiB of it at most.
	bodyDrainTimeout = time.Second
	// copyBufferSize moves a body to disk, in bytes.
	copyBufferSize = 8 << 10
	// decodingCost is what a body costs from its decoding until its photo is stored, in
	// times its length: itself, the photo, and what a client library of S3 holds of it.
	decodingCost = 2
	// maxDecoding is what all of them may cost at once, in bytes: three of the largest by
	// default, or one where a single body may cost more.
	maxDecoding = 84 << 20
	// bodyIdleTimeout is how long a client may send nothing.
	bodyIdleTimeout = 15 * time.Second
	// minBodyRate is the least average rate of a body, in bytes a second, after bodyGracePeriod.
	minBodyRate     = 4 << 10
	bodyGracePeriod = 30 * time.Second
)

// errBodyTooSlow ends a request whose body does not come.
var errBodyTooSlow = errors.New("the body came too slowly")

var copyBuffers = sync.Pool{New: func() any { b := make([]byte, copyBufferSize); return &b }}

// readBody reads a whole body, at the client's pace but not slower than is bearable,
// and waits for leave to decode it: that is memory, and done a few at a time. The body
// is there until release is called. An error is a refusal, or of this machine.
func (s *Service) readBody(w http.ResponseWriter, r *http.Request) (body []byte, release func(), err error) {
	if err := checkContentType(r.Header); err != nil {
		return nil, nil, refuseUnread(w, r, err)
	}
	if r.ContentLength > s.maxBody {
		return nil, nil, refuseUnread(w, r, bodyTooLarge(s.maxBody))
	}
	from := &minRateReader{r: http.MaxBytesReader(w, r.Body, s.maxBody), c: http.NewResponseController(w), begin: time.Now(), idle: s.bodyIdleTimeout}
	defer func() {
		switch {
		case err == nil:
			from.c.SetReadDeadline(time.Time{})
		case errors.Is(err, errStorage): // it is on its way: a client that still sends may not see the answer
			from.c.SetReadDeadline(time.Now().Add(bodyDrainTimeout))
		default: // the server does not wait for the rest of it either
			from.c.SetReadDeadline(time.Now())
		}
	}()
	if r.ContentLength >= 0 && r.ContentLength <= maxInMemory {
		b, err := io.ReadAll(from)
		return b, func() {}, mapBodyError(err)
	}
	body, err = s.spoolBody(from)
	if long := (*http.MaxBytesError)(nil); errors.As(err, &long) {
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

// spoolBody moves a body to a file without a name and maps that.
func (s *Service) spoolBody(from io.Reader) ([]byte, error) {
	f, err := os.CreateTemp(s.spoolDir, "upload-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStorage, err)
	}
	defer f.Close()
	os.Remove(f.Name()) // it lives as long as it is open or mapped
	buffer := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(buffer)
	n, err := io.CopyBuffer(diskWriter{f}, from, *buffer)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, badRequest("body: is empty; give JSON")
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(n), unix.PROT_READ, unix.MAP_PRIVATE)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStorage, err)
	}
	return b, nil
}

// errStorage is a fault of this machine's disk, not of the client.
var errStorage = errors.New("no room")

// diskWriter keeps io.CopyBuffer to its buffer; what fails on it is the disk.
type diskWriter struct{ f *os.File }

func (w diskWriter) Write(p []byte) (int, error) {
	n, err := w.f.Write(p)
	if err != nil {
		err = fmt.Errorf("%w: %w", errStorage, err)
	}
	return n, err
}

// minRateReader reads as long as something comes, and enough.
type minRateReader struct {
	r     io.Reader
	c     *http.ResponseController
	begin time.Time
	idle  time.Duration
	n     int64
}

func (p *minRateReader) Read(b []byte) (int, error) {
	p.c.SetReadDeadline(time.Now().Add(p.idle)) // a recorder in a test has none
	n, err := p.r.Read(b)
	p.n += int64(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, errBodyTooSlow
	}
	if took := time.Since(p.begin); err == nil && took > bodyGracePeriod && float64(p.n) < minBodyRate*took.Seconds() {
		return n, errBodyTooSlow
	}
	return n, err
}

// drainUnusedBody hurries a body that no handler reads: GET and DELETE may come with a small one,
// and the server takes what is left of any other before it answers.
func (s *Service) drainUnusedBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength == 0 {
		return
	}
	c := http.NewResponseController(w)
	c.SetReadDeadline(time.Now().Add(s.bodyIdleTimeout)) // until receive sets another
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodDelete {
		return
	}
	if r.ContentLength <= maxInMemory {
		if n, err := io.Copy(io.Discard, io.LimitReader(r.Body, maxInMemory+1)); err == nil && n <= maxInMemory { // its end was seen
			c.SetReadDeadline(time.Time{})
			return
		}
	}
	w.Header().Set("Connection", "close") // the answer does not wait for the rest, which has until the deadline
}

func (s *Service) addAct(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release() // after the photo is stored: until then it is in memory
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

// storeAct stores the photo first: never an act without one. Where the act is refused the
// photo goes again.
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
	a.Photo.Key = newPhotoKey()
	if err := s.photos.put(ctx, a.Photo.Key, a.Photo.Type, body); err != nil {
		s.writeInternalError(w, r, err)
		return
	}
	field, err := s.store.addAct(ctx, a, s.users.isRemote())
	if err != nil && !errors.Is(err, errOutcomeUnknown) { // refused for good; after an outcome that is not known it is the sweeper's
		s.photos.remove(ctx, s.log, a.Photo.Key)
	}
	value := map[string]string{"username": a.Username, "categoryName": a.Category, "actId": fmt.Sprint(a.ID)}[field]
	s.writeResult(w, r, http.StatusCreated, field, value, err)
}

// resolveActNames gives an act the names that its user and its category have.
func (s *Service) resolveActNames(ctx context.Context, a *act, origin string) (err error) {
	if a.Username, err = s.users.resolveUser(ctx, a.Username, origin); err == nil {
		a.Category, err = s.store.resolveName(ctx, categoriesTable, a.Category)
	}
	return err
}

// mapBodyError is the refusal of a body that did not come.
func mapBodyError(err error) error {
	var long *http.MaxBytesError
	var reqErr *requestError
	switch {
	case err == nil, errors.As(err, &reqErr), errors.Is(err, errStorage):
		return err
	case errors.As(err, &long):
		return bodyTooLarge(long.Limit)
	case errors.Is(err, errBodyTooSlow):
		return newRequestError(http.StatusRequestTimeout, "body: the upload was too slow; send at least %d bytes a second", minBodyRate)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return badRequest("body: it ends before its Content-Length; send all of it")
	}
	return badRequest("body: can not be read; send it with a Content-Length, or in chunks")
}

func bodyTooLarge(limit int64) error {
	return newRequestError(http.StatusRequestEntityTooLarge, "body: is larger than %d bytes; a photo may have %d MiB: send a smaller one", limit, maxPhotoForBody(limit)>>20)
}

// checkContentType refuses what says that it is something else. Who says nothing sends JSON, and
// so does who leaves it to the tool: curl -d says that it sends a form, fetch text.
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
	return newRequestError(http.StatusUnsupportedMediaType, "Content-Type: %.80q is not taken; send application/json, or leave it out", value)
}
