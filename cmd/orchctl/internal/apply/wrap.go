package apply

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"orch/cmd/orchctl/internal/cli"
)

const lineWidth = 120

// wordRE matches a word, or what users copy as a whole: a quoted command, or a key with a YAML mapping.
var wordRE = regexp.MustCompile(`(?:\B'[^']*'|[\w-]+: \{(?:[^{}]|\{[^{}]*\})*\}|\S)+`)

// printLine prints a line of a plan, and continues it with more indentation if it is too long.
func printLine(w io.Writer, format string, args ...any) {
	line := string(cli.Sprintf(format, args...))
	text := strings.TrimLeft(line, " ")
	indent := line[:len(line)-len(text)]
	fmt.Fprintln(w, wrap(indent, text, indent+"    "))
}

// wrap fits text into lineWidth. The first line starts with prefix, and the others with indent. A clause
// that does not fit starts a new line, so that it can be searched for. Only a command can be too long.
func wrap(prefix, text, indent string) string {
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

			if gap != "" && width(line+gap+next) > lineWidth {
				out += line + "\n"
				line = indent
				gap = ""
			}
			line, gap = line+gap+word, " "
			for width(line) > lineWidth && !strings.Contains(word, "'orchctl ") {
				runes := []rune(line)
				out, line = out+string(runes[:lineWidth])+"\n", indent+string(runes[lineWidth:])
			}
		}
	}

	return out + line
}
