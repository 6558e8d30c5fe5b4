package firewall

import (
	"bufio"
	"io"
	"strings"
)

// filterTable maps each chain of a table to its rules, in order and without the chain's
// name.
type filterTable map[string][]string

// parseTable parses the output of iptables-save for one table (man 8 iptables-save).
func parseTable(r io.Reader) (filterTable, error) {
	t := filterTable{}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineLength)
	for lines.Scan() {
		line := lines.Text()
		if name, ok := strings.CutPrefix(line, ":"); ok {
			name, _, _ = strings.Cut(name, " ")
			t[name] = []string{}
			continue
		}
		if rule, ok := strings.CutPrefix(line, "-A "); ok {
			name, rest, _ := strings.Cut(rule, " ")
			t[name] = append(t[name], rest)
		}
	}
	return t, lines.Err()
}

// maxLineLength limits a line of a listing. An iptables rule has a few kilobytes at most (comments
// of 256 bytes, 15 ports).
const maxLineLength = 1 << 20

// countJumps counts the unconditional jumps from one chain to another.
func (t filterTable) countJumps(from, to string) (n int) {
	for _, r := range t[from] {
		if r == "-j "+to {
			n++
		}
	}
	return n
}

// reaches reports whether one chain jumps to another before it unconditionally accepts or returns.
// For conditional rules, see firstBypass.
func (t filterTable) reaches(from, to string) bool {
	for _, r := range t[from] {
		switch r {
		case "-j " + to:
			return true
		case "-j ACCEPT", "-j RETURN":
			return false
		}
	}
	return false
}
