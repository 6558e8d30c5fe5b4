package root_test

import (
	"testing"

	"orch/fsm/lazyregexp"
)

// This package imports all that have lazy patterns, including those of orchd.
func TestLazyPatternsAreValid(t *testing.T) {
	if n := lazyregexp.CompileAll(); n == 0 {
		t.Error("found no pattern to compile")
	}
}
