package notify

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode"

	"orch/fsm"
)

// Limits of a notice, in bytes. One notice fits into a message of every format, however it is escaped.
const (
	maxKey     = 200
	maxSummary = 300
	maxAdvice  = 400
)

// cleanText returns one line of printable text with at most limit bytes, so that a container's
// output cannot pass for another notice.
func cleanText(text string, limit int) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fsm.PlainText(text))
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
	}
	return text
}

// cleanKey is like cleanText, but different keys stay different.
func cleanKey(key string) string {
	if cleanText(key, maxKey) == key {
		return key
	}
	return fmt.Sprintf("%s%.8x", cleanText(key, maxKey-16), sha256.Sum256([]byte(key)))
}
