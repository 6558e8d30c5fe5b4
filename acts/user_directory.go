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

// userDirectory looks up users, either in the local database or in a separate users service.
type userDirectory interface {
	// resolveUser returns the stored form of a username, or a requestError. origin is the public
	// address of this service.
	resolveUser(ctx context.Context, name, origin string) (string, error)
	isRemote() bool
	// sessionUser returns the user that a session key belongs to, or "" if there is none.
	sessionUser(ctx context.Context, key string) (string, error)
}

// localUsers uses the local database. It does not check that a user exists, because the transaction
// that adds the act does.
type localUsers struct{ store store }

func (u localUsers) resolveUser(ctx context.Context, name, _ string) (string, error) {
	return u.store.resolveName(ctx, usersTable, name)
}
func (localUsers) isRemote() bool { return false }

func (u localUsers) sessionUser(ctx context.Context, key string) (string, error) {
	name, err := u.store.sessionUser(ctx, hashKey(key), time.Now())
	if errors.Is(err, errNotFound) {
		return "", nil
	}
	return name, err
}

// remoteUsers queries a separate users service.
type remoteUsers struct {
	url         string // URL of the user list
	sessionsURL string
	http        *http.Client
}

const (
	// usersTimeout limits one request to the users service, including reading the list, whatever
	// its length.
	usersTimeout = 3 * time.Second
	// usersBufferSize is how many bytes of the user list are held in memory.
	usersBufferSize = 32 << 10
	// usersDrainLimit is how many bytes are read after the name is found, so that the connection
	// can be reused.
	usersDrainLimit = 256 << 10
)

func newRemoteUsers(base string) *remoteUsers {
	return &remoteUsers{
		url:         strings.TrimSuffix(base, "/") + "/api/v1/users",
		sessionsURL: strings.TrimSuffix(base, "/") + usersSessionsPath,
		http: &http.Client{
			Timeout:   usersTimeout,
			Transport: &http.Transport{MaxIdleConnsPerHost: 16, IdleConnTimeout: 30 * time.Second},
		},
	}
}

// requestOrigin returns the origin that the client used to reach this service.
func requestOrigin(r *http.Request) string {
	scheme, host := "http", r.Host
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https"
	}
	if h := r.Header.Get("X-Forwarded-Host"); h != "" { // set by proxies that rewrite Host
		host = h
	}
	u := url.URL{Scheme: scheme, Host: host}
	if parsed, err := url.Parse(u.String()); err != nil || parsed.Host != host || host == "" {
		return "null" // an unknown origin (RFC 6454)
	}
	return u.String()
}

func (*remoteUsers) isRemote() bool { return true }

func (u *remoteUsers) resolveUser(ctx context.Context, name, origin string) (string, error) {
	for _, form := range unicodeForms(name) {
		ok, err := u.userExists(ctx, form, origin)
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
	return newRequestError(http.StatusServiceUnavailable, "the users service is unavailable; try again (%v)", redactUsersError(err))
}

// redactUsersError replaces an error with one that does not reveal the internal address of the
// users service.
func redactUsersError(err error) error {
	var x *url.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &x) && x.Timeout():
		return fmt.Errorf("no response within %s", usersTimeout)
	case errors.Is(err, errInvalidUserList):
		return err
	}
	return errors.New("cannot connect")
}

// errInvalidUserList means that the server does not respond like a users service.
var errInvalidUserList = errors.New("response is not a list of usernames")

func (u *remoteUsers) userExists(ctx context.Context, name, origin string) (known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, usersTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.url, nil)
	if err != nil {
		return false, err
	}

	req.Header.Set("Origin", origin)
	resp, err := u.http.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()

	switch resp.StatusCode {
	case http.StatusNoContent:
		return false, nil
	case http.StatusOK:
		known, err = listContains(bufio.NewReaderSize(resp.Body, usersBufferSize), name)
		io.CopyN(io.Discard, resp.Body, usersDrainLimit) // if more is left, the connection is closed
		return known, err
	}

	return false, fmt.Errorf("%w: status %d", errInvalidUserList, resp.StatusCode)
}

// listContains reports whether a JSON array of strings contains name. It needs only the reader's
// buffer, however long the array or its elements are.
func listContains(r *bufio.Reader, name string) (bool, error) {
	c, err := nextNonSpace(r)
	if err == nil && c != '[' {
		err = errInvalidUserList
	}

	for first := true; err == nil; first = false {
		if c, err = nextNonSpace(r); err != nil {
			return false, err
		}
		if first && c == ']' {
			return false, nil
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

// nextNonSpace returns the next byte that is not JSON whitespace.
func nextNonSpace(r *bufio.Reader) (byte, error) {
	for {
		c, err := r.ReadByte()
		if err != nil || !isJSONSpace(c) {
			return c, wrapEOF(err)
		}
	}
}

func isJSONSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

// wrapEOF reports a truncated response as errInvalidUserList.
func wrapEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: unexpected end of JSON", errInvalidUserList)
	}
	return err
}

// readStringEquals reads the rest of a JSON string and reports whether it equals name.
func readStringEquals(r *bufio.Reader, name string) (bool, error) {
	rest, same := []byte(name), true
	consume := func(part []byte) {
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
		consume(b[:n])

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
			consume(utf8.AppendRune(nil, x))
		}
	}
}

// readEscape reads the escape sequence after a backslash (RFC 8259, section 7).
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
		return utf8.RuneError, nil // an unpaired surrogate, decoded as other decoders do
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
