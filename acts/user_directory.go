package acts

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// userDirectory says whether a user exists: here, or where another service has them.
type userDirectory interface {
	// resolveUser returns the name as the user has it, or a refusal. origin is the public address
	// of this service.
	resolveUser(ctx context.Context, name, origin string) (string, error)
	isRemote() bool
	// sessionUser is who has the key of a session; empty for nobody.
	sessionUser(ctx context.Context, key string) (string, error)
}

// localUsers: the database asks in the transaction that adds the act.
type localUsers struct{ store store }

func (h localUsers) resolveUser(ctx context.Context, name, _ string) (string, error) {
	return h.store.resolveName(ctx, usersTable, name)
}
func (localUsers) isRemote() bool { return false }

func (h localUsers) sessionUser(ctx context.Context, key string) (string, error) {
	name, err := h.store.sessionUser(ctx, hashKey(key), time.Now())
	if errors.Is(err, errNotFound) {
		return "", nil
	}
	return name, err
}

// remoteUsers asks a users service.
type remoteUsers struct {
	url         string // of its list
	sessionsURL string // URL of them
	http        *http.Client
}

const (
	// usersTimeout bounds one question, to the end of its answer: a list of any length
	// is read in it, or not.
	usersTimeout = 3 * time.Second
	// usersBufferSize is what is held of a list, in bytes.
	usersBufferSize = 32 << 10
	// usersDrainLimit is how much of a list is read for the sake of its connection after the
	// name was found, in bytes.
	usersDrainLimit = 256 << 10
)

func newRemoteUsers(base string) *remoteUsers {
	return &remoteUsers{
		url:         strings.TrimSuffix(base, "/") + "/api/v1/users",
		sessionsURL: strings.TrimSuffix(base, "/") + usersSessionsPath,
		http:        &http.Client{Timeout: usersTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 16, IdleConnTimeout: 30 * time.Second}},
	}
}

// requestOrigin a request is the address that its client knows this service by.
func requestOrigin(r *http.Request) string {
	scheme, host := "http", r.Host
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https"
	}
	if h := r.Header.Get("X-Forwarded-Host"); h != "" { // of a proxy that does not pass Host on
		host = h
	}
	u := url.URL{Scheme: scheme, Host: host}
	if parsed, err := url.Parse(u.String()); err != nil || parsed.Host != host || host == "" {
		return "null" // RFC 6454: an origin that can not be told
	}
	return u.String()
}

func (*remoteUsers) isRemote() bool { return true }

func (p *remoteUsers) resolveUser(ctx context.Context, name, origin string) (string, error) {
	for _, form := range unicodeForms(name) {
		ok, err := p.userExists(ctx, form, origin)
		if err != nil {
			return "", usersUnavailable(err)
		}
		if ok {
			return form, nil
		}
	}
	return "", badRequest("username: there is no %.80q; choose a user that exists", name)
}

func usersUnavailable(err error) error {
	return newRequestError(http.StatusServiceUnavailable, "the users service does not answer; try again (%v)", redactUsersError(err))
}

// redactUsersError leaves the address out: it is inside.
func redactUsersError(err error) error {
	var x *url.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &x) && x.Timeout():
		return fmt.Errorf("no answer within %s", usersTimeout)
	case errors.Is(err, errInvalidUserList):
		return err
	}
	return errors.New("it can not be reached")
}

// errInvalidUserList: what answers is no users service.
var errInvalidUserList = errors.New("what it answers is no list of names")

func (p *remoteUsers) userExists(ctx context.Context, name, origin string) (known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, usersTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("Origin", origin)
	resp, err := p.http.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusNoContent:
		return false, nil
	case http.StatusOK:
		known, err = listContains(bufio.NewReaderSize(resp.Body, usersBufferSize), name)
		io.CopyN(io.Discard, resp.Body, usersDrainLimit) // where there is more, the connection goes
		return known, err
	}
	return false, fmt.Errorf("%w: status %d", errInvalidUserList, resp.StatusCode)
}

// listContains looks for a name in an array of texts, a byte at a time: however long the list
// or one of its names is, it holds a buffer.
func listContains(r *bufio.Reader, name string) (bool, error) {
	c, err := nextNonSpace(r)
	if err == nil && c != '[' {
		err = errInvalidUserList
	}
	for first := true; err == nil; first = false {
		if c, err = nextNonSpace(r); err != nil || c == ']' && first {
			return false, err
		}
		if c != '"' {
			return false, errInvalidUserList
		}
		if same, err := readStringEquals(r, name); err != nil || same {
			return same, err
		}
		if c, err = nextNonSpace(r); err == nil && c == ']' {
			return false, nil
		}
		if err == nil && c != ',' {
			err = errInvalidUserList
		}
	}
	return false, err
}

// nextNonSpace is the next byte that is no space.
func nextNonSpace(r *bufio.Reader) (byte, error) {
	for {
		c, err := r.ReadByte()
		if err != nil || c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return c, wrapEOF(err)
		}
	}
}

// wrapEOF: an answer that ends is none yet.
func wrapEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: it ends too early", errInvalidUserList)
	}
	return err
}

// readStringEquals reads the rest of a JSON string, and says whether it is name.
func readStringEquals(r *bufio.Reader, name string) (bool, error) {
	rest, same := []byte(name), true
	take := func(part []byte) {
		if same {
			rest, same = bytes.CutPrefix(rest, part)
		}
	}
	for {
		if _, err := r.Peek(1); err != nil {
			return false, wrapEOF(err)
		}
		b, _ := r.Peek(r.Buffered())
		n := bytes.IndexByte(b, '"')
		if n < 0 {
			n = len(b)
		}
		if i := bytes.IndexByte(b[:n], '\\'); i >= 0 {
			n = i
		}
		take(b[:n])
		ends, escapes := n < len(b) && b[n] == '"', n < len(b) && b[n] == '\\'
		r.Discard(min(n+1, len(b)))
		switch {
		case ends:
			return same && len(rest) == 0, nil
		case escapes:
			x, err := readEscape(r)
			if err != nil {
				return false, wrapEOF(err)
			}
			take(utf8.AppendRune(nil, x))
		}
	}
}

// readEscape reads what follows a backslash (RFC 8259, section 7).
func readEscape(r *bufio.Reader) (rune, error) {
	c, err := r.ReadByte()
	if err != nil {
		return 0, err
	}
	if c != 'u' {
		i := strings.IndexByte(`"\/bfnrt`, c)
		if i < 0 {
			return 0, errInvalidUserList
		}
		return rune("\"\\/\b\f\n\r\t"[i]), nil
	}
	first, err := readUTF16Unit(r)
	if err != nil || !utf16.IsSurrogate(first) {
		return first, err
	}
	if next, err := r.Peek(2); err != nil || string(next) != `\u` {
		return utf8.RuneError, nil // half a pair, as decoders read it
	}
	r.Discard(2)
	second, err := readUTF16Unit(r)
	return utf16.DecodeRune(first, second), err
}

func readUTF16Unit(r *bufio.Reader) (rune, error) {
	var digits [4]byte
	if _, err := io.ReadFull(r, digits[:]); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(string(digits[:]), 16, 16)
	if err != nil {
		return 0, errInvalidUserList
	}
	return rune(n), nil
}
