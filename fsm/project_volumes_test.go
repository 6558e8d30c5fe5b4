package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func TestSharedVolumeNeverBecomesAnIsolatedProjects(t *testing.T) {
	for _, scopes := range [][2]string{{appspec.ScopeCluster, appspec.ScopeCluster},
		{appspec.ScopeNode, appspec.ScopeNode}, {appspec.ScopeNode, ""}} {
		for _, project := range []string{"", "shop"} {
			owner, user := mounting(privateSpec(project, "app"), "files"), mounting(isolatedSpec("staging", "app"), "files")
			owner.Volumes[0].Scope, user.Volumes[0].Scope = scopes[0], scopes[1]
			s := mustApply(t, projectCluster(t), PutService{Spec: owner})
			for _, c := range []Command{PutService{Spec: user, Share: true}, RemoveService{Name: "app"}, PutService{Spec: user, Restart: "r"}} {
				s = mustApply(t, s, c)
				if got, ok := s.VolumeOwner("files"); got == "staging" || !ok {
					t.Errorf("scopes %q, project %q, after %T: owner = %q, %t; want another than staging", scopes, project, c, got, ok)
				}
			}
			owner.Volumes[0].Scope = scopes[1]
			if got, _ := mustApply(t, s, PutService{Spec: owner, Share: true}).VolumeOwner("files"); got != project && scopes[1] != "" {
				t.Errorf("scopes %q: owner after a new apply = %q, want %q", scopes, got, project)
			}
		}
	}
}

func TestIsolatedProjectOwnsAVolumeThatItCreates(t *testing.T) {
	for _, scope := range []string{appspec.ScopeCluster, appspec.ScopeNode} {
		first, second := mounting(isolatedSpec("staging", "app"), "files"), mounting(privateSpec("shop", "app"), "files")
		first.Volumes[0].Scope, second.Volumes[0].Scope = scope, scope
		s := projectCluster(t)
		for _, c := range []Command{PutService{Spec: first, Share: true}, PutService{Spec: second, Share: true}, RemoveService{Name: first.Name}} {
			s = mustApply(t, s, c)
			if got, _ := s.VolumeOwner("files"); got != "staging" {
				t.Errorf("scope %s, after %T: owner = %q, want staging", scope, c, got)
			}
		}
	}
}

func TestOnlyFreeVolumeNamesAreReserved(t *testing.T) {
	s := mustApply(t, projectCluster(t), PutService{Spec: mounting(privateSpec("shop", "app"), "staging-taken")})
	for project, volume := range map[string]string{"staging": "taken", "shop": "files"} {
		if err := applyError(s, DefineNames{Project: project, Volumes: []string{volume}}); !errors.Is(err, ErrProjectConflict) {
			t.Errorf("%s of %s: error = %v, want a conflict", volume, project, err)
		}
	}
	if owner, _ := mustApply(t, s, DefineNames{Project: "staging", Volumes: []string{"files"}}).VolumeOwner("staging-files"); owner != "staging" {
		t.Errorf("owner = %q, want staging", owner)
	}
}
