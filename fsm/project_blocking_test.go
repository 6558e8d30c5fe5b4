package fsm

import (
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func listedPreviewSnapshot() *State {
	s := previewSnapshot()
	s.Level, s.Projects[1].Preview.NameWasListed = DeploymentLevel, true
	return s
}

func TestSharedWithBlocksNoPreview(t *testing.T) {
	mail := isolatedSpec("staging", "mail")
	mail.SharedWith = []string{"shop-beta"}
	s := applyAll(t, clusterWithPreview(t), PutService{Spec: mail})
	create := PutPreview{Parent: "shop", Name: "beta", Expires: 5}
	released := *s
	released.Level = ProjectLevel
	wantApplyError(t, &released, create, "shared with a project")

	s = applyAll(t, s, SetLevel{Level: DeploymentLevel, Seen: s.Applied}, create)
	s = applyAll(t, s, PutPreview{Parent: "shop", Name: "beta", Expires: 6})
	if s.MayCall("shop-beta", &mail) {
		t.Error("the preview has the access that was meant for a project of its name")
	}
	if !s.MayCall("shop-beta", &appspec.Spec{Project: "staging", SharedWith: []string{"previews:shop"}}) {
		t.Error("the preview may not call what is shared with all previews")
	}
	s = applyAll(t, s, RemovePreview{Parent: "shop", Name: "beta"}, PurgePreview{Project: "shop-beta"})
	if sv, _ := s.Service(mail.Name); s.IsPreview("shop-beta") || !slices.Equal(sv.Spec.SharedWith, mail.SharedWith) {
		t.Errorf("shared_with = %q after the preview's removal, want it unchanged", sv.Spec.SharedWith)
	}
}

func TestReferencesToAnotherProjectBlockNothing(t *testing.T) {
	referrer := isolatedSpec("staging", "cron")
	referrer.DependsOn = map[string]string{"wiki-db": appspec.ConditionStarted + appspec.OptionalSuffix}
	referrer.SharedWith = []string{"wiki", "previews:wiki"}
	referrer.Aliases = []string{"wiki-db", "db"}
	db := specInPreview("wiki", "db", "data")
	applyAll(t, projectCluster(t), PutService{Spec: referrer},
		DefineNames{Project: "staging", Names: []string{"wiki-db"}, Deletable: map[string]bool{"wiki-data": true}},
		PutProject{Name: "wiki", Isolated: true}, PutService{Spec: db},
		ReportVolumes{Node: "n1", Directories: []FoundDirectory{{Key: "wiki-data"}}},
		RemoveService{Name: db.Name}, RemoveVolume{Key: "wiki-data"}, RemoveProject{Name: "wiki"})
}

func TestErrorsNameThePreviewThatBlocks(t *testing.T) {
	s := clusterWithPreview(t)
	for _, spec := range []appspec.Spec{
		privateSpec("shop", "shop-pr-app"),
		mounting(privateSpec("shop", "cron"), "shop-pr-data"),
		withRoute(privateSpec("shop", "site"), "pr-shop.cdn.example", "/"),
		withRoute(privateSpec("shop", "site"), "pr-shop.cdn.example", "/api"),
	} {
		wantApplyError(t, s, PutService{Spec: spec}, "'orchctl preview rm pr -p shop'")
	}
}

func TestVolumeRemovalNamesTheProjectThatMountsIt(t *testing.T) {
	s := applyAll(t, projectCluster(t), PutService{Spec: mounting(privateSpec("blog", "cron"), "data"), Share: true})
	wantApplyError(t, s, RemoveVolume{Key: "data"}, "in use by service cron of project blog, db:")
}
