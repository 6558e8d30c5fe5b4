package plan

import (
	"testing"

	"orch/fsm/appspec"
)

func TestStoresPath(t *testing.T) {
	spec := appspec.Spec{
		Volumes: []appspec.Volume{{Name: "db", Target: "/var/db"}}, Tmpfs: []string{"/run", "/var/db/cache"},
		Mounts: []appspec.Mount{{Source: "/srv/media", Target: "/media"}},
	}
	for target, want := range map[string]bool{
		"/var/db": true, "/var/db/a/b": true, "/run": true, "/tmp": true, "/media": true,
		"/var": false, "/var/db2": false, "/run/app": false, "/media/index": false, "/var/db/cache/a": false,
	} {
		if got := StoresPath(spec, target); got != want {
			t.Errorf("StoresPath(%s) = %v, want %v", target, got, want)
		}
	}
}

func TestLongServiceNamesGetDistinctVolumeSuggestions(t *testing.T) {
	a, b := unusedVolumeName("customer-portal-database-eu", nil), unusedVolumeName("customer-portal-database-us", nil)
	if a == b || len(a) > 31 {
		t.Errorf("suggestions = %q and %q, want two of at most 31 characters", a, b)
	}
}
