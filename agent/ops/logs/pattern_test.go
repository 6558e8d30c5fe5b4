package logs

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func checkSameAsRegexp(t interface{ Errorf(string, ...any) }, expr, line string) {
	if re, err := regexp.Compile(expr); err == nil && newPattern(expr).matches([]byte(line)) != re.MatchString(line) {
		t.Errorf("%q matches %q: regexp says %t, and the pattern the opposite", expr, line, re.MatchString(line))
	}
}

func TestPatternMatchesLikeRegexp(t *testing.T) {
	texts := []string{"a", "ab", "K", "k", "\u212a", "ſ", "s", "É", "é", "İ", "i", "\xff", "\ufffd"}
	operators := []string{"|", "(", ")", "(?i)", "(?i:", "*", "+", "?", "{0,2}", "^", "$", "[a-k]", "."}
	joined := func(parts []string) *rapid.Generator[string] {
		return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 6), func(s []string) string { return strings.Join(s, "") })
	}
	rapid.Check(t, func(t *rapid.T) {
		for range 100 {
			checkSameAsRegexp(t, joined(append(operators, texts...)).Draw(t, "expr"), joined(texts).Draw(t, "line"))
		}
	})
}

func FuzzPattern(f *testing.F) {
	f.Add(`(?i)error|panic: \w+`, "PANIC: x")
	f.Fuzz(func(t *testing.T, expr, line string) { checkSameAsRegexp(t, expr, line) })
}
