package fsm

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// The limit holds for any content, including characters that JSON escapes.
func TestLargestFilesFitIntoACommand(t *testing.T) {
	for _, text := range []string{"x", "\n", "<", "\x01", "é", `"`} {
		s := appspec.Spec{Name: "a", Image: "x"}.WithDefaults()
		for n := 1; ; n++ {
			s.Files = []appspec.File{{Target: "/x", Content: strings.Repeat(text, 512*n)}}
			if s.Validate() != nil {
				break
			}
			if _, err := Encode(1, PutService{Spec: s}); err != nil {
				t.Fatalf("%d of %q: %v", 512*n, text, err)
			}
		}
	}
}
