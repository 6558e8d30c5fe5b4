package acts

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// requestError is an error that is sent to the client. Its message names the field and says what
// was expected.
type requestError struct {
	status  int
	message string
}

func (r *requestError) Error() string { return r.message }

func newRequestError(status int, format string, args ...any) error {
	return &requestError{status, fmt.Sprintf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return newRequestError(http.StatusBadRequest, format, args...)
}

var sha1RE = regexp.MustCompile(`^[0-9a-fA-F]{40}$`)

type user struct{ Username, Password string }

const wantUser = `{"username":"NAME","password":"40 HEX DIGITS"}`

func parseUser(body []byte) (u user, err error) {
	fields, err := parseObject(body, wantUser, ignoreUnknown, "username", "password")
	if err != nil {
		return u, err
	}
	if u.Username, err = parseName(fields["username"], "username"); err != nil {
		return u, err
	}
	u.Password, err = parsePassword(fields["password"], "password")
	return u, err
}

func parsePassword(v jsontext.Value, field string) (string, error) {
	const want = "the SHA-1 of the password as 40 hex digits"
	password, err := parseString(v, field, want)
	if err == nil && !sha1RE.MatchString(password) {
		err = badRequest("%s: not a SHA-1 hash (%d bytes); expected %s", field, len(password), want)
	}
	return password, err
}

// parseName parses a user or category name, which must be usable as a URL path segment.
func parseName(v jsontext.Value, field string) (string, error) {
	s, err := parseString(v, field, "a string")
	switch {
	case err != nil:
		return "", err
	case s == "":
		return "", badRequest("%s: must not be empty", field)
	case s == "." || s == "..": // browsers resolve these in a path, even if escaped
		return "", badRequest("%s: %q cannot be used in a URL; choose a different name", field, s)
	}
	return s, nil
}

// isStorable reports whether s is valid UTF-8 without NUL characters. PostgreSQL requires that, and
// the same rule applies with SQLite so that both behave alike.
func isStorable(s string) bool { return utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 }

func parseCategory(body []byte) (string, error) {
	v, err := parseSingleElement(body, `["NAME"]`)
	if err != nil {
		return "", err
	}
	return parseName(v, "category")
}

func (s *Service) readUpvote(w http.ResponseWriter, r *http.Request) (int64, error) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		return 0, err
	}
	defer release()
	v, err := parseSingleElement(body, "the actId, as in [123]")
	if err != nil {
		return 0, err
	}
	id, err := strconv.ParseInt(integerText(v), 10, 64)
	if err != nil {
		return 0, badRequest("actId: expected a 64-bit integer, as in [123], got %s", integerText(v))
	}
	return id, nil
}

// integerText returns the digits of an integer, which some clients send as a string or with a ".0"
// suffix. Long input is truncated, since it cannot fit in 64 bits anyway.
func integerText(v jsontext.Value) string {
	const maxLength = 40
	if len(v) > 2 && v.Kind() == '"' && '0' <= v[1] && v[1] <= '9' {
		v = v[1 : len(v)-1]
	}
	return strings.TrimSuffix(string(v[:min(len(v), maxLength)]), ".0")
}

// pathID parses the actId in the request path. If it is invalid, pathID sends the error response
// and returns false.
func pathID(w http.ResponseWriter, r *http.Request) (int64, bool) {
	text := r.PathValue("actId")
	id, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		writeError(w, http.StatusBadRequest, "actId: expected a 64-bit integer, got %q", text)
		return 0, false
	}
	return id, true
}

// timeLayout is DD-MM-YYYY:SS-MM-HH, seconds first.
const timeLayout = "02-01-2006:05-04-15"

// strictBase64 rejects non-canonical base64.
var strictBase64 = base64.StdEncoding.Strict()

const wantAct = "an object with actId, username, timestamp, caption, categoryName and imgB64"

// parseAct validates an upload and returns the act and its decoded photo. The photo's type is
// detected from its content.
func parseAct(body []byte, maxPhoto int64) (a act, photo []byte, err error) {
	fields, err := parseObject(body, wantAct, rejectUnknown,
		"actId", "username", "timestamp", "caption", "categoryName", "imgB64", "upvotes")
	if err != nil {
		return a, nil, err
	}

	id := fields["actId"]
	if id == nil {
		return a, nil, badRequest("actId: missing; expected a non-negative integer")
	}
	if a.ID, err = strconv.ParseInt(integerText(id), 10, 64); err != nil || a.ID < 0 {
		return a, nil, badRequest("actId: expected a non-negative 64-bit integer, got %s", integerText(id))
	}

	const date = "a date as DD-MM-YYYY:SS-MM-HH"
	for _, f := range []struct {
		name, want string
		to         *string
	}{
		{"username", "a string", &a.Username},
		{"timestamp", date, &a.Timestamp},
		{"caption", "a string", &a.Caption},
		{"categoryName", "a string", &a.Category},
	} {
		if *f.to, err = parseString(fields[f.name], f.name, f.want); err != nil {
			return a, nil, err
		}
	}

	if fields["upvotes"] != nil {
		return a, nil, badRequest("upvotes: must not be set; a new act starts with no votes")
	}
	if a.At, err = time.Parse(timeLayout, a.Timestamp); err != nil || len(a.Timestamp) != len(timeLayout) {
		return a, nil, badRequest("timestamp: expected %s, got %.40q", date, a.Timestamp)
	}
	if photo, err = readPhoto(fields["imgB64"], maxPhoto); err != nil {
		return a, nil, err
	}

	a.Photo.Type, a.Photo.Size = imageType(photo), int64(len(photo))
	return a, photo, nil
}

// readPhoto decodes the imgB64 value directly from the body. It copies the text only if it contains
// escapes.
func readPhoto(v jsontext.Value, limit int64) ([]byte, error) {
	const want = "the photo in standard base64"
	switch {
	case v == nil:
		return nil, badRequest("imgB64: missing; expected %s", want)
	case v.Kind() != '"':
		return nil, badRequest("imgB64: expected %s, got %s", want, describeJSONKind(v.Kind()))
	}
	b := []byte(v[1 : len(v)-1])
	if bytes.IndexByte(b, '\\') >= 0 { // some clients escape / as \/
		b, _ = jsontext.AppendUnquote(make([]byte, 0, len(b)), v) // v is known to be valid JSON
	}
	return decodePhoto(b, limit)
}

func decodePhoto(text []byte, limit int64) ([]byte, error) {
	if bytes.IndexByte(text, '\n') >= 0 || bytes.IndexByte(text, '\r') >= 0 { // encoding/base64 would ignore them
		return nil, badRequest("imgB64: standard base64 must not contain line breaks; remove them")
	}
	if n := int64(strictBase64.DecodedLen(len(text))); n > limit+2 {
		return nil, newRequestError(http.StatusRequestEntityTooLarge, "imgB64: the photo is about %d bytes; the limit is %d bytes (%d MiB)",
			n, limit, limit>>20)
	}

	photo := make([]byte, strictBase64.DecodedLen(len(text)))
	n, err := strictBase64.Decode(photo, text)
	if err != nil {
		var offset base64.CorruptInputError
		errors.As(err, &offset)
		return nil, badRequest("imgB64: invalid base64 at byte %d; use the standard alphabet with + and /, padded with = to a multiple of 4, without a data: prefix", int64(offset))
	}
	if int64(n) > limit {
		return nil, newRequestError(http.StatusRequestEntityTooLarge, "imgB64: the photo is %d bytes; the limit is %d bytes (%d MiB)",
			n, limit, limit>>20)
	}

	return photo[:n], nil
}

// parseQuery parses the query string. A partly invalid one is rejected, because ignoring a
// parameter could change the meaning of the request.
func parseQuery(r *http.Request) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badRequest("query: cannot parse %.80q; expected ?NAME=VALUE&NAME=VALUE, with %%25 for %% and %%3B for ;",
			r.URL.RawQuery)
	}
	return q, nil
}

// parseRange parses ?start=&end= for a category with n acts. Without either parameter, the range is
// the whole category.
func parseRange(q url.Values, n int64) (start, end int64, err error) {
	if !q.Has("start") && !q.Has("end") {
		return 1, n, nil
	}
	if start, err = strconv.ParseInt(q.Get("start"), 10, 64); err != nil {
		return 0, 0, badRequest("start: expected an integer of at least 1, got %q; start and end must be used together", q.Get("start"))
	}
	if end, err = strconv.ParseInt(q.Get("end"), 10, 64); err != nil {
		return 0, 0, badRequest("end: expected an integer up to the number of acts, got %q; start and end must be used together",
			q.Get("end"))
	}
	if n == 0 {
		return 0, 0, badRequest("start, end: %d to %d is out of bounds; this category has no acts, so omit both", start, end)
	}
	if start < 1 || end > n || start > end {
		return 0, 0, badRequest("start, end: %d to %d is out of bounds; expected a range within 1 to %d, the number of acts in this category", start, end, n)
	}
	return start, end, nil
}
