package appspec

import (
	"encoding/json"
	"testing"
	"time"
)

func TestSpecDefaults(t *testing.T) {
	s := Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
	if err := s.Validate(); err != nil {
		t.Fatal(err)
	}
	if s.Scale != (Scale{Min: 1, Max: 10, Window: Duration(2 * time.Minute), RequestsPerContainer: 20, Cooldown: Duration(2 * time.Minute)}) {
		t.Errorf("scale %+v", s.Scale)
	}
	if s.PortBase != 8000 || s.Health.Failures != 1 || s.Health.Path != "/api/v1/_health" {
		t.Errorf("spec %+v", s)
	}
}

// The difference survives encoding and repeated calls of WithDefaults.
func TestEmptyUncountedDiffersFromOmitted(t *testing.T) {
	for text, want := range map[string]int{`{"name":"a","image":"a:1"}`: 3, `{"name":"a","image":"a:1","uncounted":[]}`: 0, `{"name":"a","image":"a:1","uncounted":["/x"]}`: 1} {
		var s Spec
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the node decodes what orchctl sends, and fills in defaults again
			b, err := json.Marshal(s.WithDefaults())
			if err != nil {
				t.Fatal(err)
			}
			s = Spec{}
			if err := json.Unmarshal(b, &s); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(s.WithDefaults().Uncounted); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
}
