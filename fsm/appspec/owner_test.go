package appspec

import (
	"strings"
	"testing"
)

func TestOwnersAndModesAreValidated(t *testing.T) {
	for _, c := range []struct {
		owner Owner
		mode  DirectoryMode
		fault string
	}{
		{"", "", ""},
		{"33:33", "2775", ""},
		{"0", "0700", ""},
		{":50", "1777", ""},
		{"www-data", "", "owner"},
		{"33:", "", "owner"},
		{"-1", "", "owner"},
		{"4294967295", "", "owner"},
		{"", "4755", "volumes[0].mode"},
		{"", "0555", "volumes[0].mode"},
		{"", "rwx", "volumes[0].mode"},
	} {
		s := Spec{Name: "web", Image: "web", Volumes: []Volume{{Name: "v", Target: "/v", Owner: c.owner, Mode: c.mode}}}
		err := s.WithDefaults().Validate()
		if (err == nil) != (c.fault == "") || (err != nil && !strings.Contains(err.Error(), c.fault)) {
			t.Errorf("owner %q, mode %q: err = %v, want a fault in %q", c.owner, c.mode, err, c.fault)
		}
	}

	s := Spec{Name: "web", Image: "web", Files: []File{{Target: "/key", Owner: "app"}}}
	if err := s.WithDefaults().Validate(); err == nil || !strings.Contains(err.Error(), "files[0].owner") {
		t.Errorf("a file's owner by name: err = %v, want a fault in files[0].owner", err)
	}
}

func FuzzOwner(f *testing.F) {
	for _, seed := range []string{"", "33:33", ":0", "007", "1:2:3", "2147483648", "2775"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		uid, gid := Owner(text).IDs()
		if uid < NoID || gid < NoID || !OwnerOf(uid, gid).isValid() {
			t.Errorf("%q has the IDs %d and %d, which make no valid owner", text, uid, gid)
		}
		if bits := DirectoryMode(text).Bits(); bits&^0o3777 != 0 || DirectoryModeOf(bits).Bits() != bits {
			t.Errorf("%q has the bits %o, want at most 3777, and the same after formatting", text, bits)
		}
	})
}
