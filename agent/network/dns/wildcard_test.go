package dns

import (
	"slices"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestNameIsCreatedBelowWildcard(t *testing.T) {
	for name, records := range map[string][]string{
		"other address":      {"* 60 A 127.0.0.7"},
		"same address":       {"* 10 A 127.0.0.2", "* 10 AAAA ::2"},
		"CNAME":              {"* 60 CNAME ns"},
		"CNAME to elsewhere": {"* 60 CNAME www.example.org."},
	} {
		t.Run(name, func(t *testing.T) {
			d := testutil.NewDNS(t, records...)
			n, err := New("acts.example.com", d.Addr, d.Key)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := n.Published(t.Context()); err != nil || len(got) > 0 {
				t.Errorf("before the name exists: Points = %q, %v, want none", got, err)
			}
			for _, want := range [][]string{{"127.0.0.2", "::1"}, {"127.0.0.7", "::1"}, {"127.0.0.3", "::1"}} {
				if changed, err := n.Publish(t.Context(), want); err != nil || !changed {
					t.Fatalf("Point(%q) = %t, %v, want a change", want, changed, err)
				}
				if got, err := n.Published(t.Context()); err != nil || !slices.Equal(got, want) {
					t.Errorf("Points = %q, %v, want %q", got, err, want)
				}
			}
		})
	}
}
