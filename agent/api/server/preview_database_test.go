package server

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPreviewMayNotUseItsParentsDatabase(t *testing.T) {
	for _, c := range []struct {
		key, value string
		refused    bool
	}{
		{"URL", "postgres://app:secret@pg.example:5432/shop?sslmode=require", true},
		{"URL", "jdbc:mysql://192.0.2.7/shop", true},
		{"OPTIONS", "--store mongodb://db:1,other.example:2/shop --verbose", true},
		{"URL", "postgres://app:secret@postgres/shop", true}, // another project's service
		{"URL", "redis://cache:6379", true},                  // the parent's, and shared with its previews
		{"DATABASE_URL", "https://db.example/secret", true},
		{"API", "https://api.example/secret", false},
		{"MAIL", "smtp://app:secret@mail.example", false},
		{"URL", "postgres://app:se@cret@db:5432/shop", false},
		{"URL", "postgres://db.orch/shop", false},
		{"URL", "amqp://queue", false},
		{"URL", "redis://[::1]:6379", false},
	} {
		parent, _ := markingKeys{}.Seal(appspec.Spec{Name: "web", Project: "shop", SecretEnv: map[string]string{c.key: c.value}})
		v := &fsm.State{Services: []fsm.Service{{Name: "cache", Spec: appspec.Spec{Name: "cache", Project: "shop", SharedWith: []string{"previews:shop"}}}, {Name: "web", Spec: parent}},
			Projects: []fsm.Project{{Name: "shop", Names: []string{"db", "cache"}}, {Name: "shop-a", Isolated: true, Names: []string{"queue"}, Preview: fsm.Preview{Parent: "shop"}}}}
		check := func(value string) error {
			return checkPreviewDatabase(v, markingKeys{}, appspec.Spec{Name: "shop-a-web", Project: "shop-a", Env: map[string]string{c.key: value}})
		}
		err := check(c.value)
		if (err != nil) != c.refused || c.refused && (strings.Contains(err.Error(), "://") || !strings.Contains(err.Error(), c.key+" of service") ||
			!strings.Contains(err.Error(), "orchctl project set shop --preview-shared-database")) {
			t.Errorf("%s=%s: error = %v, want refused: %t, with the variable and the flag but not the value", c.key, c.value, err, c.refused)
		}
		if err := check("postgres://app:secret@pg.example:5432/preview"); err != nil {
			t.Errorf("another database: %v", err)
		}
		v.Projects[0].Settings.Previews.SharedDatabase = true
		if err := check(c.value); err != nil {
			t.Errorf("with the flag: %v", err)
		}
	}
}

func TestSameDatabaseInAnotherSpelling(t *testing.T) {
	parse := func(url string) databaseURL { return databaseURLs(appspec.Spec{Env: map[string]string{"URL": url}})[0] }
	parent := parse("postgres://app:secret@pg.example:5432/shop")
	for url, want := range map[string]bool{
		"postgres://app:secret@pg.example/shop":                      true,
		"postgresql://app:other@PG.example:5432/shop/":               true,
		"postgres://app@pg.example:5432/shop?sslmode=require":        true,
		"postgres://app@standby.example,pg.example/shop":             true,
		"jdbc:postgresql://pg.example/shop?user=app&password=secret": true,
		"postgres://app@pg.example?dbname=shop":                      true,
		"postgres://app@pg.example?dbname=preview":                   false,
		"postgres://app:secret@pg.example:5433/shop":                 false,
		"postgres://app:secret@pg.example:5432/shop2":                false,
		"postgres://preview:secret@pg.example:5432/shop":             false,
		"postgres://app:secret@pg2.example:5432/shop":                false,
	} {
		same := func(a, b databaseURL) bool {
			a.key = "URL"
			return indexDatabases([]databaseURL{a}).keyOf(b) == a.key
		}
		if u := parse(url); same(u, parent) != want || same(parent, u) != want {
			t.Errorf("%s: same database = %t, want %t", url, !want, want)
		}
	}
}

func FuzzDatabaseURLs(f *testing.F) {
	f.Add("postgres://app:p@ss@[::1]:5432,db/shop?a=b redis://:")
	f.Fuzz(func(t *testing.T, value string) {
		for _, u := range databaseURLs(appspec.Spec{Env: map[string]string{"DB": value}}) {
			if leadsOutside(&fsm.State{}, fsm.Project{}, appspec.Spec{}, u.hosts); !strings.Contains(value, u.url) || !strings.Contains(u.url, u.hosts) {
				t.Errorf("%+v is not part of %q", u, value)
			}
		}
	})
}
