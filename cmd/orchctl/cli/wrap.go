package cli

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"
)

// LineWidth is the number of columns that output fits.
const LineWidth = 120

// wordRE matches a word, or what users copy as a whole: a quoted command, or a key with a YAML mapping.
var wordRE = regexp.MustCompile(`(?:\B'[^']*'|[\w-]+: \{(?:[^{}]|\{[^{}]*\})*\}|\S)+`)

// PrintLine prints a line, and continues it with more indentation if it is too long.
func PrintLine(w io.Writer, format string, args ...any) {
	line := string(Sprintf(format, args...))
	text := strings.TrimLeft(line, " ")
	indent := line[:len(line)-len(text)]
	fmt.Fprintln(w, Wrap(indent, text, indent+"    "))
}

// Wrap fits text into LineWidth. The first line starts with prefix, and the others with indent. A clause
// that does not fit starts a new line, so that it can be searched for. Only a command can be too long.
func Wrap(prefix, text, indent string) string {
	width := utf8.RuneCountInString
	out := ""
	line := prefix
	gap := ""
	for clause := range strings.SplitAfterSeq(strings.Join(wordRE.FindAllString(text, -1), "\n"), ";\n") {
		words := strings.Split(strings.TrimSuffix(clause, "\n"), "\n")
		for i, word := range words {
			next := word
			if i == 0 {
				next = strings.Join(words, " ")
			}

			if gap != "" && width(line+gap+next) > LineWidth {
				out += line + "\n"
				line = indent
				gap = ""
			}
			line, gap = line+gap+word, " "
			for width(line) > LineWidth && !strings.Contains(word, "'orchctl ") {
				runes := []rune(line)
				out, line = out+string(runes[:LineWidth])+"\n", indent+string(runes[LineWidth:])
			}
		}
	}

	return out + line
}
