package main

import (
	"reflect"
	"testing"
)

func TestSeedDeterminesTheSteps(t *testing.T) {
	used := map[string]bool{}
	for n := range 200 {
		r := generateRound(7, n)
		if again, other := generateRound(7, n), generateRound(8, n); !reflect.DeepEqual(r, again) || reflect.DeepEqual(r, other) {
			t.Fatalf("round %d of seed 7 = %s, then %s; of seed 8 = %s", n, r, again, other)
		}
		if parsed, err := parseRounds(r.String() + " " + r.String()); err != nil || !reflect.DeepEqual(parsed, []round{r, r}) {
			t.Fatalf("parseRounds = %v, %v, want %s twice", parsed, err, r)
		}
		for _, s := range r {
			used[s.op] = true
		}
	}
	if want := len(operations) + len(faults); len(used) != want {
		t.Errorf("the rounds use %v, want all %d operations and faults", used, want)
	}
}

func TestInvalidStepsAreRejected(t *testing.T) {
	for _, text := range []string{"move", "fly:red:db:0:0:0:0", "move:green:db:0:0:0:0", "move:red:cache:0:0:0:0", "move:red:db:-1:0:0:0", "move:red:db:0:0:0:0+"} {
		if rounds, err := parseRounds(text); err == nil {
			t.Errorf("parseRounds(%q) = %v, want an error", text, rounds)
		}
	}
}
