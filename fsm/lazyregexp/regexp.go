// Package lazyregexp compiles a regular expression at its first use, so that a short command does not pay for the
// hundreds that it never uses.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp has those methods of regexp.Regexp that the project uses.
type Regexp struct{ compiled func() *regexp.Regexp }

var all []*Regexp

// New is like regexp.MustCompile. It may only be used to initialize a package's variables.
func New(pattern string) *Regexp {
	re := &Regexp{sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })}
	all = append(all, re)
	return re
}

// CompileAll compiles every expression of the program, and returns their number. It panics for an invalid one, which
// lets a test find that before a user does.
func CompileAll() int {
	for _, re := range all {
		re.compiled()
	}
	return len(all)
}

// FindAllString is that of regexp.Regexp.
func (re *Regexp) FindAllString(s string, n int) []string {
	return re.compiled().FindAllString(s, n)
}

// FindAllStringIndex is that of regexp.Regexp.
func (re *Regexp) FindAllStringIndex(s string, n int) [][]int {
	return re.compiled().FindAllStringIndex(s, n)
}

// FindAllStringSubmatch is that of regexp.Regexp.
func (re *Regexp) FindAllStringSubmatch(s string, n int) [][]string {
	return re.compiled().FindAllStringSubmatch(s, n)
}

// FindString is that of regexp.Regexp.
func (re *Regexp) FindString(s string) string {
	return re.compiled().FindString(s)
}

// FindStringSubmatch is that of regexp.Regexp.
func (re *Regexp) FindStringSubmatch(s string) []string {
	return re.compiled().FindStringSubmatch(s)
}

// FindStringIndex is that of regexp.Regexp.
func (re *Regexp) FindStringIndex(s string) []int {
	return re.compiled().FindStringIndex(s)
}

// FindStringSubmatchIndex is that of regexp.Regexp.
func (re *Regexp) FindStringSubmatchIndex(s string) []int {
	return re.compiled().FindStringSubmatchIndex(s)
}

// FindAllStringSubmatchIndex is that of regexp.Regexp.
func (re *Regexp) FindAllStringSubmatchIndex(s string, n int) [][]int {
	return re.compiled().FindAllStringSubmatchIndex(s, n)
}

// Match is that of regexp.Regexp.
func (re *Regexp) Match(b []byte) bool {
	return re.compiled().Match(b)
}

// MatchString is that of regexp.Regexp.
func (re *Regexp) MatchString(s string) bool {
	return re.compiled().MatchString(s)
}

// ReplaceAllString is that of regexp.Regexp.
func (re *Regexp) ReplaceAllString(s, replacement string) string {
	return re.compiled().ReplaceAllString(s, replacement)
}

// ReplaceAllStringFunc is that of regexp.Regexp.
func (re *Regexp) ReplaceAllStringFunc(s string, replace func(string) string) string {
	return re.compiled().ReplaceAllStringFunc(s, replace)
}

// Split is that of regexp.Regexp.
func (re *Regexp) Split(s string, n int) []string {
	return re.compiled().Split(s, n)
}

// FindSubmatch is that of regexp.Regexp.
func (re *Regexp) FindSubmatch(b []byte) [][]byte {
	return re.compiled().FindSubmatch(b)
}

// FindAllSubmatch is that of regexp.Regexp.
func (re *Regexp) FindAllSubmatch(b []byte, n int) [][][]byte {
	return re.compiled().FindAllSubmatch(b, n)
}

// ReplaceAllLiteralString is that of regexp.Regexp.
func (re *Regexp) ReplaceAllLiteralString(s, replacement string) string {
	return re.compiled().ReplaceAllLiteralString(s, replacement)
}
