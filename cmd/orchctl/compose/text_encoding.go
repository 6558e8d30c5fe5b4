package compose

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
)

// normalizeText returns a text file as UTF-8, without a byte order mark and with LF as line end.
func normalizeText(content []byte) []byte {
	order, wide := unicode.LittleEndian, bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff"))
	if len(content) >= 2 && (content[0] == 0) != (content[1] == 0) { // UTF-16 without a byte order mark
		wide = true
		if content[0] == 0 {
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
