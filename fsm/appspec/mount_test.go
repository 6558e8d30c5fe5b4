package appspec

import (
	"errors"
	"testing"
)

func TestMountsAreValidated(t *testing.T) {
	for key, m := range map[string][]Mount{
		"":                 {{Source: "/srv/www", Target: "/www"}, {Source: "/srv/www", Target: "/other", Writable: true}},
		"mounts[0].source": {{Source: "www", Target: "/www"}},
		"mounts[0].target": {{Source: "/srv/www", Target: "/data"}},
		"mounts[1].target": {{Source: "/srv/www", Target: "/www"}, {Source: "/srv", Target: "/www"}},
		"mounts[1].source": {{Source: "/srv/www", Target: "/www"}, {Source: "/srv/../etc", Target: "/etc"}},
	} {
		s := Spec{Name: "a", Image: "x", Mounts: m, Volumes: []Volume{{Name: "data", Target: "/data"}}}.WithDefaults()
		var faults SpecError
		if errors.As(s.Validate(), &faults); key == "" && faults != nil || key != "" && (len(faults) != 1 || faults[0].Key != key) {
			t.Errorf("%q: %v", key, faults)
		}
	}
}
