package acts

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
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
	// usersBufferSize is how many bytes of the user list are read at once.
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
	if isHTTPS(r) {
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

// listContains reports whether a JSON array of strings contains name. It holds no string in memory that is too long
// to be name, however long the array or its elements are.
func listContains(r *bufio.Reader, name string) (bool, error) {
	limit := int64(usersBufferSize + len(`\u0000`)*len(name))
	window := &io.LimitedReader{R: r, N: limit} // the decoder reads a token whole
	d := jsontext.NewDecoder(window, jsontext.AllowInvalidUTF8(true))
	if t, err := d.ReadToken(); err != nil || t.Kind() != '[' {
		return false, userListError(err)
	}

	var element []byte
	for window.N = limit; d.PeekKind() == '"'; window.N = limit {
		value, err := d.ReadValue()
		if window.N == 0 && errors.Is(err, io.ErrUnexpectedEOF) {
			if err := skipLongString(d, r, window); err != nil {
				return false, userListError(err)
			}
			continue
		}
		if err != nil {
			return false, userListError(err)
		}

		element, _ = jsontext.AppendUnquote(element[:0], value) // the only possible error is invalid UTF-8
		if string(element) == name {
			return true, nil
		}
	}

	if t, err := d.ReadToken(); err != nil || t.Kind() != ']' {
		return false, userListError(err)
	}
	return false, nil
}

// skipLongString discards the rest of the string at which d has stopped, and lets d continue after it. A name can be
// as long as a request, and must not hide the names that follow it.
func skipLongString(d *jsontext.Decoder, r *bufio.Reader, window io.Reader) error {
	start := d.UnreadBuffer()
	escaped := (len(start)-len(bytes.TrimRight(start, `\`)))%2 == 1
	for {
		c, err := r.ReadByte()
		if err != nil {
			return err
		}
		if c == '"' && !escaped {
			break
		}
		escaped = c == '\\' && !escaped
	}

	d.Reset(io.MultiReader(strings.NewReader(`[""`), window), jsontext.AllowInvalidUTF8(true))
	_, openErr := d.ReadToken()
	_, stringErr := d.ReadToken()
	return errors.Join(openErr, stringErr)
}

// userListError describes an error of the decoder, or a token that does not belong in the list if err is nil.
func userListError(err error) error {
	_, isSyntax := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case errors.Is(err, io.EOF), isSyntax && errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: unexpected end of JSON", errInvalidUserList)
	case err == nil, isSyntax:
		return errInvalidUserList
	}
	return err
}
