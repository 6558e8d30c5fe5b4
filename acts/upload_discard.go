package acts

import (
	"io"
	"net/http"
	"time"
)

// Limits on the rest of a refused request body.
const (
	discardBytes = 64 << 20
	discardTime  = 30 * time.Second
	discardIdle  = 2 * time.Second
)

// discardBody reads and drops the rest of a body that is refused. Many clients read nothing before
// they have written all of it, and would see a reset instead of the response.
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
