package plan

import (
	"testing"

	"orch/fsm"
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

func TestUnchangedBaseImageOfMountedCodeIsNotCalledRolledBack(t *testing.T) {
	code := []appspec.Bundle{{Target: "/app"}}
	for name, tt := range map[string]struct {
		spec    appspec.Spec
		running string
		warns   bool
	}{
		"code in the image":  {appspec.Spec{}, "1:base", true},
		"mounted directory":  {appspec.Spec{Bundles: code}, "1:base", false},
		"mounted file":       {appspec.Spec{Files: []appspec.File{{Target: "/migrate.sh"}}}, "1:base", false},
		"another base image": {appspec.Spec{Bundles: code}, "1:earlier", true},
	} {
		tt.spec.Name, tt.spec.RunOnce = "migrate", true
		v := &fsm.State{Services: []fsm.Service{
			{Name: "migrate", Revisions: []fsm.Revision{{Number: 1, Fingerprint: tt.running}}},
			{Name: "web", RolledBackImages: []fsm.RolledBackImage{{Key: "1:base", Revision: 2}}},
		}}
		if got := rolledBackImageWarning(v, tt.spec, fsm.Image{Fingerprint: "1:base"}); (got != "") != tt.warns {
			t.Errorf("%s: warning = %q, want one: %t", name, got, tt.warns)
		}
	}
}
