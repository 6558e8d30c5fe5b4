package logs

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// The limits of what a record has of a request, in bytes.
	maxMethod = 20
	maxHost   = 100
	maxPath   = 200
	// foldedSegment stands for a segment that may be a number, an ID or a token.
	foldedSegment = ":id"
	lowerCase     = "abcdefghijklmnopqrstuvwxyz"
	// A name is at most maxName characters long, and a word in it maxWord.
	maxName = 48
	maxWord = 20
)

// camelCaseRE is how a long name may have capitals. Tokens in base64 have them anywhere.
var camelCaseRE = regexp.MustCompile(`^[a-z.0-9]*([A-Z][a-z.0-9]{2,})+$`)

// foldPath returns the path of a request target without what may be private. It keeps only the segments
// that look like names, so that requests for different objects have one path. The result is printable ASCII.
func foldPath(target string) string {
	if end := strings.IndexAny(target, "?#"); end >= 0 {
		target = target[:end]
	}
	if _, rest, absolute := strings.Cut(target, "://"); absolute && !strings.HasPrefix(target, "/") {
		_, path, _ := strings.Cut(rest, "/")
		target = "/" + path
	}

	var folded []string
	size := 0
	for segment := range strings.SplitSeq(target, "/") {
		segment = foldSegment(segment)
		if size += len(segment) + 1; size > maxPath {
			folded = append(folded, "...")
			break
		}
		folded = append(folded, segment)
	}

	return strings.Join(folded, "/")
}

// foldSegment keeps a short extension, as in :id.jpg.
func foldSegment(segment string) string {
	if decoded, err := url.PathUnescape(segment); err == nil && isName(decoded) {
		return printable(segment, maxPath)
	}
	dot := strings.LastIndexByte(segment, '.')
	extension := segment[dot+1:]
	if dot > 0 && len(extension) > 0 && len(extension) <= 4 && strings.Trim(extension, lowerCase) == "" {
		return foldedSegment + "." + extension
	}
	return foldedSegment
}

// isName reports whether a segment consists of words, such as order-history, v2 or helloworld.Greeter.
func isName(segment string) bool {
	if utf8.RuneCountInString(segment) > maxName || countRunes(segment, unicode.IsDigit) > 1 {
		return false
	}
	if len(segment) >= 16 && strings.ToLower(segment) != segment && !camelCaseRE.MatchString(segment) {
		return false
	}
	for word := range strings.FieldsFuncSeq(segment, func(r rune) bool { return r == '-' || r == '_' || r == '.' }) {
		if !isWord(word) {
			return false
		}
	}
	return true
}

// isWord accepts letters that can be read, in camel case too. A digit may stand at one end of a short word.
func isWord(word string) bool {
	letters := strings.TrimFunc(word, unicode.IsDigit)
	length := utf8.RuneCountInString(letters)
	hasDigits := len(letters) < len(word)
	isShortWord := length > 0 && length <= 5
	isLongHex := len(word) >= 7 && strings.Trim(word, "0123456789abcdefABCDEF") == ""
	looksLikeID := isLongHex || (hasDigits && !isShortWord)
	if looksLikeID || countRunes(letters, unicode.IsLetter) < length {
		return false
	}

	// Random letters change their case more often than words do, and have fewer vowels.
	part, consonants := 0, 0
	for i, r := range letters {
		if unicode.IsUpper(r) && i > 0 {
			if part < 2 && length > 4 {
				return false
			}
			part, consonants = 0, 0
		}

		part++
		consonants++
		if isVowel(r) {
			consonants = 0
		}
		if part > maxWord || consonants > 6 {
			return false
		}
	}

	return length < 13 || 4*countRunes(letters, isVowel) > length
}

// isVowel includes the letters of other alphabets, in which tokens are not written.
func isVowel(r rune) bool { return r > unicode.MaxASCII || strings.ContainsRune("aeiouyAEIOUY", r) }

func countRunes(text string, matches func(rune) bool) (n int) {
	for _, r := range text {
		if matches(r) {
			n++
		}
	}
	return n
}

// printable returns a copy of the beginning of a text, with escapes for all but printable ASCII.
func printable(text string, limit int) string {
	var b strings.Builder
	for _, c := range []byte(text[:min(len(text), limit)]) {
		if c > ' ' && c < unicode.MaxASCII {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}
