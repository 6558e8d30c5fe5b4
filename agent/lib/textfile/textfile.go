// Package textfile turns text files, as editors and shells save them, into UTF-8. It is the only package that knows
// byte order marks. Files that are mounted into a container never pass through it.
package textfile

import (
	"bytes"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns a spec, a Compose file, an env file or a PEM file without its byte order mark, and converts it to
// UTF-8 if the mark is that of UTF-16. What is invalid stays invalid, so that the caller can report its line.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // these decoders do not fail
	isConverted := !bytes.HasSuffix(content, text)
	if isConverted {
		return bytes.ReplaceAll(text, []byte(string(utf8.RuneError)), []byte{0xff})
	}
	return text
}

// DecodeLines is Decode with LF as the line ending, by which errors count their lines.
func DecodeLines(content []byte) []byte {
	text := bytes.ReplaceAll(Decode(content), []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
}

// NotText describes a line that IsText rejects.
const NotText = "is damaged or in another encoding: save the file as UTF-8, or as UTF-16 with a byte order mark"

// IsText reports whether a decoded line is valid. UTF-16 without a mark has zero bytes.
func IsText(line string) bool { return utf8.ValidString(line) && !strings.ContainsRune(line, 0) }

// ReadFile reads a file, and decodes it.
func ReadFile(name string) ([]byte, error) {
	content, err := os.ReadFile(name)
	return Decode(content), err
}

// TrimBOM only removes the byte order mark of UTF-8. It is for input that must never be converted, such as a password.
func TrimBOM[T string | []byte](text T) T {
	const mark = "\ufeff"
	if len(text) >= len(mark) && string(text[:len(mark)]) == mark {
		return text[len(mark):]
	}
	return text
}
