package acts

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"strings"

	"orch/agent/lib/textfile"
)

// Bodies are parsed in place, token by token. Ignored fields cost no memory, and the other values
// are slices of the body until they are unquoted. The want parameters describe the expected input
// for error messages.

// parseSingleElement parses a body that is an array of exactly one value.
func parseSingleElement(body []byte, want string) (jsontext.Value, error) {
	body = textfile.TrimBOM(body)
	d, err := openJSON(body, '[', want)
	if err != nil {
		return nil, err
	}
	if d.PeekKind() == ']' {
		return nil, badRequest("body: empty array; expected exactly one element: %s", want)
	}
	value, err := readJSONValue(d, body, want)
	if err != nil {
		return nil, err
	}
	if k := d.PeekKind(); k != ']' && k != 0 { // 0 means invalid JSON, which closeJSON reports
		return nil, badRequest("body: too many elements; expected exactly one: %s", want)
	}
	return value, closeJSON(d, want)
}

// unknownFields says what parseObject does with fields that it was not asked for.
type unknownFields int

const (
	ignoreUnknown unknownFields = iota
	rejectUnknown
)

// parseObject parses a body that is an object, and returns the values of the known fields.
func parseObject(body []byte, want string, unknown unknownFields, known ...string) (map[string]jsontext.Value, error) {
	body = textfile.TrimBOM(body)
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
		case !isKnown && unknown == rejectUnknown:
			return nil, badRequest("%.40s: unknown field; expected %s", name, want)
		case found[name] != nil:
			return nil, badRequest("%s: duplicate field; send it only once", name)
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

// openJSON returns a decoder that is positioned after the body's opening bracket.
func openJSON(body []byte, bracket jsontext.Kind, want string) (*jsontext.Decoder, error) {
	// parseObject detects duplicate names itself, because the decoder would keep every name in
	// memory.
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	k := d.PeekKind()
	t, err := d.ReadToken()
	switch {
	case err == io.EOF:
		return nil, badRequest("body: empty; expected %s", want)
	case err != nil:
		return nil, jsonSyntaxError(err, want)
	case t.Kind() != bracket:
		return nil, badRequest("body: expected %s, got %s", want, describeJSONKind(k))
	}
	return d, nil
}

// readJSONValue returns the next value as a slice of body, without copying it.
func readJSONValue(d *jsontext.Decoder, body []byte, want string) (jsontext.Value, error) {
	v, err := d.ReadValue()
	if err != nil {
		return nil, jsonSyntaxError(err, want)
	}
	at := d.InputOffset()
	return body[at-int64(len(v)) : at], nil
}

// closeJSON reads the closing bracket and checks that nothing follows it.
func closeJSON(d *jsontext.Decoder, want string) error {
	if _, err := d.ReadToken(); err != nil {
		return jsonSyntaxError(err, want)
	}
	if _, err := d.ReadToken(); err != io.EOF {
		return badRequest("body: unexpected data after the JSON value at byte %d; expected only %s", d.InputOffset(), want)
	}
	return nil
}

func jsonSyntaxError(err error, want string) error {
	var syntaxErr *jsontext.SyntacticError
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return badRequest("body: unexpected end of JSON; expected %s", want)
	case errors.As(err, &syntaxErr):
		return badRequest("body: invalid JSON at byte %d (%s); expected %s",
			syntaxErr.ByteOffset, strings.TrimPrefix(syntaxErr.Err.Error(), "jsontext: "), want)
	}
	return badRequest("body: invalid JSON; expected %s", want)
}

// describeJSONKind names a kind of JSON value for error messages.
func describeJSONKind(k jsontext.Kind) string {
	switch k {
	case '"':
		return "a string"
	case '0':
		return "a number"
	case '{':
		return "an object"
	case '[':
		return "an array"
	case 't', 'f':
		return "a boolean"
	}
	return "null"
}

// parseString parses a value that must be a string. field and want are used in error messages.
// Invalid UTF-8 is replaced with U+FFFD.
func parseString(v jsontext.Value, field, want string) (string, error) {
	switch {
	case v == nil:
		return "", badRequest("%s: missing; expected %s", field, want)
	case v.Kind() != '"':
		return "", badRequest("%s: expected %s, got %s", field, want, describeJSONKind(v.Kind()))
	}
	b, _ := jsontext.AppendUnquote(nil, v) // v is valid JSON, so the only possible error is invalid UTF-8
	if s := string(b); isStorable(s) {
		return s, nil
	}
	return "", badRequest("%s: contains a NUL character; expected %s without one", field, want)
}
