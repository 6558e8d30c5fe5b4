package lazyregexp

import "testing"

func TestPatternIsCompiledAtItsFirstUse(t *testing.T) {
	var re *Regexp
	if n := testing.AllocsPerRun(1, func() { re = New(`^[a-z]{1,250}$`) }); n > 10 {
		t.Errorf("New made %.0f allocations, want none for the pattern", n)
	}
	if !re.MatchString("web") || re.MatchString("Web") {
		t.Error("the pattern must match web, and not Web")
	}
}
