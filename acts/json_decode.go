package acts

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// A body is read where it stands, token by token: what is not wanted costs no memory,
// and what is wanted is a part of the body until somebody unquotes it. want says what
// would be right, for the message.

// byteOrderMark is what some editors begin a file with; of UTF-8 it says nothing.
var byteOrderMark = []byte("\ufeff")

// parseSingleElement reads an array of exactly one value, and nothing after it.
func parseSingleElement(body []byte, want string) (jsontext.Value, error) {
	body = bytes.TrimPrefix(body, byteOrderMark)
	d, err := openJSON(body, '[', want)
	if err != nil {
		return nil, err
	}
	if d.PeekKind() == ']' {
		return nil, badRequest("body: is an empty array; give exactly one, %s", want)
	}
	value, err := readJSONValue(d, body, want)
	if err != nil {
		return nil, err
	}
	if k := d.PeekKind(); k != ']' && k != 0 { // 0: it is no JSON, which end says
		return nil, badRequest("body: has more than one element; give exactly one, %s", want)
	}
	return value, closeJSON(d, want)
}

// parseObject reads an object, and nothing after it: the values of its fields. One that is
// not known is refused where only is set, else passed over.
func parseObject(body []byte, want string, rejectUnknown bool, known ...string) (map[string]jsontext.Value, error) {
	body = bytes.TrimPrefix(body, byteOrderMark)
	d, err := openJSON(body, '{', want)
	if err != nil {
		return nil, err
	}
	found := map[string]jsontext.Value{}
	for k := d.PeekKind(); k != '}' && k != 0; k = d.PeekKind() {
		t, err := d.ReadToken()
		if err != nil {
			return nil, jsonSyntaxError(err, want)
		}
		name := t.String()
		isKnown := slices.Contains(known, name)
		switch {
		case !isKnown && rejectUnknown:
			return nil, badRequest("%.40s: is no field of this; give %s", name, want)
		case found[name] != nil:
			return nil, badRequest("%s: is given twice; give it once", name)
		}
		value, err := readJSONValue(d, body, want)
		if err != nil {
			return nil, err
		}
		if isKnown {
			found[name] = value
		}
	}
	return found, closeJSON(d, want)
}

// openJSON passes over the bracket that a body begins with.
func openJSON(body []byte, bracket jsontext.Kind, want string) (*jsontext.Decoder, error) {
	// A name that comes twice is looked for in object: the library would keep all of them.
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	k := d.PeekKind()
	t, err := d.ReadToken()
	switch {
	case err == io.EOF:
		return nil, badRequest("body: is empty; give %s", want)
	case err != nil:
		return nil, jsonSyntaxError(err, want)
	case t.Kind() != bracket:
		return nil, badRequest("body: is %s; give %s", describeJSONKind(k), want)
	}
	return d, nil
}

// readJSONValue reads the next value. It is a part of body, not a copy.
func readJSONValue(d *jsontext.Decoder, body []byte, want string) (jsontext.Value, error) {
	v, err := d.ReadValue()
	if err != nil {
		return nil, jsonSyntaxError(err, want)
	}
	at := d.InputOffset()
	return body[at-int64(len(v)) : at], nil
}

// closeJSON reads the closing bracket, and that nothing follows.
func closeJSON(d *jsontext.Decoder, want string) error {
	if _, err := d.ReadToken(); err != nil {
		return jsonSyntaxError(err, want)
	}
	if _, err := d.ReadToken(); err != io.EOF {
		return badRequest("body: something follows after its end at byte %d; give %s alone", d.InputOffset(), want)
	}
	return nil
}

func jsonSyntaxError(err error, want string) error {
	var at *jsontext.SyntacticError
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return badRequest("body: it ends too early; give %s", want)
	case errors.As(err, &at):
		return badRequest("body: is no JSON at byte %d (%s); give %s", at.ByteOffset, strings.TrimPrefix(at.Err.Error(), "jsontext: "), want)
	}
	return badRequest("body: is no JSON; give %s", want)
}

// describeJSONKind a value, in words.
func describeJSONKind(k jsontext.Kind) string {
	switch k {
	case '"':
		return "a text"
	case '0':
		return "a number"
	case '{':
		return "an object"
	case '[':
		return "an array"
	case 't', 'f':
		return "a truth value"
	}
	return "null"
}

// parseString reads a value that must be one; field and want are for the message. What is no
// UTF-8 in it becomes U+FFFD.
func parseString(v jsontext.Value, field, want string) (string, error) {
	switch {
	case v == nil:
		return "", badRequest("%s: is missing; give %s", field, want)
	case v.Kind() != '"':
		return "", badRequest("%s: is %s; give %s", field, describeJSONKind(v.Kind()), want)
	}
	b, _ := jsontext.AppendUnquote(nil, v) // its error is of UTF-8; it has been read as JSON
	if s := string(b); isStorable(s) {
		return s, nil
	}
	return "", badRequest("%s: has a NUL in it; give %s without one", field, want)
}
