package acts

import (
	"io"
	"net/http"
	"time"
)

// Limits on discarding the rest of a rejected request body.
const (
	discardBytes = 64 << 20
	discardTime  = 30 * time.Second
	discardIdle  = 2 * time.Second
)

// discardBody reads and drops the rest of a rejected body. Many clients read nothing until they
// have written the whole body, and would otherwise see a connection reset instead of the response.
func discardBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > discardBytes {
		return
	}
	c := http.NewResponseController(w)
	for left, end := int64(discardBytes), time.Now().Add(discardTime); left > 0 && time.Now().Before(end); left -= copyBufferSize {
		c.SetReadDeadline(time.Now().Add(discardIdle)) // not supported by httptest.ResponseRecorder
		if _, err := io.CopyN(io.Discard, r.Body, copyBufferSize); err != nil {
			return
		}
	}
}

// rejectUnreadBody discards a body that has not been read yet, and returns err. A client that waits for
// 100 Continue is not asked to send its body.
func rejectUnreadBody(w http.ResponseWriter, r *http.Request, err error) error {
	if r.Header.Get("Expect") == "" {
		discardBody(w, r)
	}
	return err
}
