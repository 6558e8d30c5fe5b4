package notify

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	sendTimeout = 10 * time.Second
	// maxRetryAfter limits the delay that a target can request.
	maxRetryAfter = time.Hour
	// maxDiscordRetryAfter is lower, because the unit is uncertain: before version 8, Discord's API gave
	// milliseconds, and a webhook's URL has no version. The limits of webhooks end within a minute.
	maxDiscordRetryAfter = time.Minute
)

// statusError is a response other than 2xx. It omits the body, which may quote the URL.
type statusError struct {
	code       int
	retryAfter time.Duration
}

func (e statusError) Error() string {
	text := fmt.Sprintf("it responded with %d %s", e.code, http.StatusText(e.code))
	if e.code/100 == 3 {
		text += ", and redirects are not followed"
	}
	return text
}

// rejectsContent reports whether the target may accept other messages.
func (e statusError) rejectsContent() bool {
	return e.code == http.StatusBadRequest || e.code == http.StatusRequestEntityTooLarge || e.code == http.StatusUnprocessableEntity
}

// SendTest sends a test message, or a heartbeat, from this node.
func (n *Notifier) SendTest(ctx context.Context, t fsm.NotifyTarget) error {
	notice := newNotice(typeTest, Problem{Key: "test", Summary: "notifications from " + n.cfg.Node + " arrive here"}, n.cfg.Now())
	return n.send(ctx, t, message{id: "msg_" + rand.Text(), cluster: n.state.View().ClusterID, notices: []fsm.Notice{notice}})
}

// send makes one attempt. Its error contains no part of the URL.
func (n *Notifier) send(ctx context.Context, sealed fsm.NotifyTarget, m message) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()

	t, err := n.cfg.Unseal(sealed)
	if err != nil {
		return fmt.Errorf("decrypt the URL: %w", err)
	}

	request, err := newRequest(ctx, t, m)
	if err != nil {
		return err
	}

	request.Close = true
	response, err := n.client.Do(request)
	if err != nil {
		return withoutAddress(err)
	}
	defer response.Body.Close()

	if response.StatusCode/100 != 2 {
		delay, _ := backoff.ParseRetryAfter(response.Header.Get("Retry-After"), time.Now(), maxRetryAfter)
		if t.Format == fsm.NotifyDiscord {
			delay = min(delay, maxDiscordRetryAfter)
		}
		return statusError{response.StatusCode, delay}
	}

	return nil
}

// withoutAddress replaces the error of a request, whose text has the URL or its host. For some
// services the host is the secret.
func withoutAddress(err error) error {
	var errno syscall.Errno
	var netErr net.Error
	switch {
	case errors.As(err, new(*net.DNSError)):
		return errors.New("its host name could not be resolved")
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return errors.New("its TLS certificate is untrusted, expired or for another name")
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("it does not support HTTPS")
	case errors.As(err, &errno):
		return errno
	case errors.As(err, &netErr) && netErr.Timeout():
		return fmt.Errorf("it did not respond within %s", sendTimeout)
	}
	return errors.New("the connection ended without a valid HTTP response")
}
