package logs

import (
	"bytes"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

// pattern matches lines against a regular expression. Package regexp is too slow for a gigabyte, so it
// gets only the lines that contain a text which the expression requires.
type pattern struct {
	re       *regexp.Regexp // nil matches every line
	required [][]byte       // a match contains one of them; none if that is not known
	fold     bool           // they are in lower case, and case is ignored
	lower    []byte
}

// newPattern takes an expression that compiles. Each goroutine needs its own clone of the result.
func newPattern(expr string) *pattern {
	if expr == "" {
		return &pattern{}
	}
	p := &pattern{re: regexp.MustCompile(expr)}
	tree, _ := syntax.Parse(expr, syntax.Perl)
	p.required = p.requiredTexts(tree)
	if p.fold {
		for i, text := range p.required {
			p.required[i] = bytes.ToLower(text)
		}
	}
	return p
}

func (p *pattern) clone() *pattern { return &pattern{re: p.re, required: p.required, fold: p.fold} }

func (p *pattern) requiredTexts(re *syntax.Regexp) (texts [][]byte) {
	shortest := func(texts [][]byte) int {
		if len(texts) == 0 {
			return 0
		}
		return len(slices.MinFunc(texts, func(a, b []byte) int { return len(a) - len(b) }))
	}

	switch re.Op {
	case syntax.OpLiteral:
		p.fold = p.fold || re.Flags&syntax.FoldCase != 0
		if !slices.Contains(re.Rune, utf8.RuneError) { // it stands for any invalid byte
			return [][]byte{[]byte(string(re.Rune))}
		}
	case syntax.OpCapture, syntax.OpPlus, syntax.OpConcat:
		for _, sub := range re.Sub {
			if other := p.requiredTexts(sub); shortest(other) > shortest(texts) {
				texts = other
			}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			other := p.requiredTexts(sub)
			if len(other) == 0 {
				return nil
			}
			texts = append(texts, other...)
		}
	}

	return texts
}

func (p *pattern) matches(line []byte) bool {
	return p.re == nil || (p.mayMatch(line) && p.re.Match(line))
}

func (p *pattern) mayMatch(line []byte) bool {
	if p.fold {
		p.lower = append(p.lower[:0], line...)
		var seen byte
		for i, c := range p.lower {
			p.lower[i], seen = lowerASCII[c], seen|c
		}
		if seen >= utf8.RuneSelf { // only regexp knows all of Unicode's cases
			return true
		}
		line = p.lower
	}
	for _, text := range p.required {
		if bytes.Contains(line, text) {
			return true
		}
	}
	return len(p.required) == 0
}

var lowerASCII = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
		if 'A' <= c && c <= 'Z' {
			table[c] += 'a' - 'A'
		}
	}
	return table
}()
