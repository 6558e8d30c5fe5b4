package fsm

import (
	"strings"

	"orch/fsm/lazyregexp"
)

// terminalControlRE matches what a terminal would act on or not show, except for white space. An
// escape sequence may be incomplete, because reasons are truncated.
var terminalControlRE = lazyregexp.New(`(?:\x1b\[|\x{9b})[0-?]*[ -/]*[@-~]?` + // CSI
	`|(?:\x1b[\]PX^_]|[\x{90}\x{98}\x{9d}-\x{9f}])[^\x07\x1b\x{9c}\n]*` + // OSC and other strings, up to their terminator
	`|\x1b[ -/]*[0-~]?` + // other escape sequences
	`|[\x00-\x08\x0e-\x1f\x7f-\x{9f}]` + // control characters
	`|[\x{61c}\x{200b}\x{200e}\x{200f}\x{202a}-\x{202e}\x{2066}-\x{2069}\x{feff}]` + // text direction and zero width
	`|\x{fffd}`) // also matches a byte that is not UTF-8

var cursorMovements = strings.NewReplacer("\r\n", "\n", "\r", " ", "\v", " ", "\f", " ", "\u2028", " ", "\u2029", " ")

// PlainText removes escape sequences, invalid UTF-8 and control characters other than newline and
// tab, so that a container's output can be printed as part of another text.
func PlainText(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return text
	}
	return cursorMovements.Replace(terminalControlRE.ReplaceAllString(text, ""))
}

var plainArgumentRE = lazyregexp.New(`^\w[\w./:@+-]*$`)

// CommandArgument returns a user's value for a command that orch advises, or the placeholder if a shell or
// orchctl could take the value for anything but one argument. Quotes would not do, because messages put their
// own around a command, and may be truncated.
func CommandArgument(value, placeholder string) string {
	if plainArgumentRE.MatchString(value) {
		return value
	}
	return placeholder
}
