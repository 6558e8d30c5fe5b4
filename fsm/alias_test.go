package fsm

import (
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func putWithAliases(project, name string, aliases ...string) PutService {
	return PutService{Spec: appspec.Spec{Name: name, Image: "x", Project: project, Private: true, Aliases: aliases}.WithDefaults()}
}

func TestAliasOwner(t *testing.T) {
	s := composeCluster(t)
	for _, c := range []PutService{
		putWithAliases("blog", "cache"),
		putWithAliases("blog", "mysql", "my_db", "db.example.com", "both"),
		putWithAliases("shop", "redis", "cache", "both"),
		putWithAliases("", "plain", "api.example.com"),
	} {
		s = mustApply(t, s, c)
	}
	for _, c := range []struct{ project, name, want string }{
		{"blog", "my_db", "mysql"}, {"blog", "db.example.com", "mysql"}, {"blog", "both", "mysql"}, {"blog", "cache", ""},
		{"shop", "cache", "redis"}, {"shop", "both", "redis"}, {"shop", "my_db", "mysql"}, {"shop", "db.example.com", ""},
		{"", "both", ""}, {"", "cache", ""}, {"", "api.example.com", "plain"}, {"blog", "api.example.com", ""},
	} {
		if got := s.AliasOwner(appspec.Spec{Project: c.project}, c.name); got != c.want {
			t.Errorf("alias %s in project %q leads to %q, want %q", c.name, c.project, got, c.want)
		}
	}
	separated := appspec.Spec{Project: "wiki",
		Separated: appspec.Separated{Services: map[string]string{"my_db": "wiki-db"}}}
	if got := s.AliasOwner(separated, "my_db"); got != "" {
		t.Errorf("a separated name leads to %s, want no other project's service", got)
	}
}

func TestAliasClashesAreRefused(t *testing.T) {
	db := putWithAliases("shop", "shop-db", "pg", "db")
	db.Spec.Separated.Services = map[string]string{"db": "shop-db", "web": "shop-web"}
	web := putWithAliases("shop", "shop-web")
	web.Spec.Separated = db.Spec.Separated
	s := mustApply(t, mustApply(t, composeCluster(t), db), web)
	wantRefusalText(t, s, putWithAliases("shop", "other", "pg"), ErrExists, "alias pg belongs to service shop-db, and services cannot share a name")
	wantRefusalText(t, s, putWithAliases("shop", "other", "web"), ErrExists, "alias web is the name of service shop-web")
	wantRefusalText(t, s, putWithAliases("shop", "pg"), ErrExists, "the name pg is an alias of service shop-db")
	wantRefusalText(t, s, putWithAliases("", "other", "acts"), ErrExists, "alias acts is the name of service acts")
	mustApply(t, s, putWithAliases("blog", "pg", "web", "acts", "pg"))
}

func TestRollbackTakesNoAlias(t *testing.T) {
	s := mustApply(t, composeCluster(t), putWithAliases("shop", "mysql", "db", "sql"))
	s = mustApply(t, s, putWithAliases("shop", "mysql"))
	s = mustApply(t, s, putWithAliases("shop", "postgres", "db"))
	s = mustApply(t, s, RollBack{Service: "mysql", Left: 2, To: 1})
	if sv, _ := s.Service("mysql"); !slices.Equal(sv.Spec.Aliases, []string{"sql"}) || sv.Newest().Build != 1 {
		t.Errorf("after the rollback: aliases %q and build %d, want only sql, and build 1", sv.Spec.Aliases, sv.Newest().Build)
	}
}
