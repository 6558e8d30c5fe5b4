package compose

import (
	"bytes"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"gopkg.in/yaml.v3"
)

// normalizeText returns a text file as UTF-8, without a byte order mark and with LF as line end.
func normalizeText(content []byte) []byte {
	order, wide := unicode.LittleEndian, bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff"))
	if len(content) >= 2 && (content[0] == 0) != (content[1] == 0) { // UTF-16 without a byte order mark
		if wide = true; content[0] == 0 {
			order = unicode.BigEndian
		}
	}
	if wide {
		if decoded, err := unicode.UTF16(order, unicode.UseBOM).NewDecoder().Bytes(content); err == nil {
			content = decoded
		}
	}
	content = bytes.ReplaceAll(bytes.TrimPrefix(content, []byte("\ufeff")), []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(content, []byte("\r"), []byte("\n"))
}

const (
	fenceFault        = "this line is a Markdown code fence: remove it and the matching one"
	notUTF8Fault      = "this line is not valid UTF-8: save the file as UTF-8"
	noBreakSpaceFault = "this line has a no-break space (U+00A0), as text copied from a web page often has: replace it with a normal space"
)

var (
	fenceRE = regexp.MustCompile("^(```|~~~)[\\w.-]*\\s*$")
	// misplacedSpaceRE matches a no-break space where YAML needs a space: in the indentation, or
	// after a dash or a key.
	misplacedSpaceRE = regexp.MustCompile(`^[ -]*([\w."-]+: *)?\x{a0}`)
)

// findPastingFault returns the line and description of damage that a YAML file got from being
// copied or saved. The YAML parser would name another line or cause, or accept it as a value.
func findPastingFault(content []byte, documents []*yaml.Node, parseErr error) (line int, text string) {
	isMapping := len(documents) > 0 && documents[0].Kind == yaml.MappingNode
	for i, l := range strings.Split(string(content), "\n") {
		switch {
		case parseErr == nil && isMapping:
		case !utf8.ValidString(l):
			return i + 1, notUTF8Fault
		case fenceRE.MatchString(l):
			return i + 1, fenceFault
		case misplacedSpaceRE.MatchString(l):
			return i + 1, noBreakSpaceFault
		case strings.HasPrefix(strings.TrimLeft(l, " "), "\t") && strings.TrimSpace(l) != "" && parseErr != nil &&
			(strings.Contains(parseErr.Error(), "tab character") || strings.Contains(parseErr.Error(), "cannot start any token")):
			return i + 1, "this line is indented with a tab: YAML only allows spaces"
		}
	}
	for _, document := range documents {
		walk(document, nil, func(n *yaml.Node, _ []string) {
			plain := n.Kind == yaml.ScalarNode && n.Style == 0
			if line == 0 && plain && (misplacedSpaceRE.MatchString(n.Value) || strings.HasSuffix(n.Value, "\u00a0")) {
				line, text = n.Line, noBreakSpaceFault
			}
		})
	}
	return line, text
}
