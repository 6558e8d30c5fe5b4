// Package textfile turns text files, as editors and shells save them, into UTF-8. It is the only package that knows
// byte order marks. Files that are mounted into a container never pass through it.
package textfile

import (
	"bytes"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns a spec, a Compose file, an env file or a PEM file without its byte order mark, and converts it to
// UTF-8 if the mark is that of UTF-16. Invalid text keeps its bytes, so that the caller can report them.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // these decoders do not fail
	isConverted := !bytes.HasSuffix(content, text)
	if isConverted && bytes.ContainsRune(text, utf8.RuneError) {
		return content
	}
	return text
}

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
