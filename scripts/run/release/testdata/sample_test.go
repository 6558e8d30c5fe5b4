// Package sample has the proofs that the tests of the runner run, in a checkout of their own.
package sample

import (
	"fmt"
	"os"
	"testing"

	"sample/testutil"
)

// note adds a word to the file in which the runner's tests see what has run.
func note(t *testing.T, word string) {
	f, err := os.OpenFile("../ran", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fmt.Fprintln(f, word)
}

func failWhileBroken(t *testing.T) {
	if _, err := os.Stat("../broken"); err == nil {
		t.Fatal("it is broken")
	}
}

func TestPackage(t *testing.T) {
	testutil.SlowTier(t)
	if _, err := os.Stat(testutil.ProofPackage(t)); err != nil {
		t.Fatal(err)
	}
	note(t, "package-test"+testutil.ProofCase())
}

func TestCases(t *testing.T) {
	for _, name := range []string{"a", "ab", "c"} {
		t.Run(name, func(t *testing.T) {
			note(t, name)
			if name == "ab" {
				failWhileBroken(t)
			}
		})
	}
}

func TestSkipped(t *testing.T) { t.Skip("needs a teapot") }

func TestSkippedCase(t *testing.T) {
	t.Run("a", func(t *testing.T) { t.Skip("needs a kettle") })
}

func TestWaits(t *testing.T) {
	ctx := testutil.InterruptibleContext(t)
	t.Cleanup(func() { note(t, "cleanup") })
	note(t, "waiting")
	<-ctx.Done()
}
