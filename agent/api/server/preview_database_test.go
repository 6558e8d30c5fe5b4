package server

import (
	"cmp"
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

func TestPreviewMayNotUseItsParentsDatabaseInParts(t *testing.T) {
	variables := func(text string) appspec.Spec {
		spec := appspec.Spec{Name: "web", Project: "shop-a", Env: map[string]string{}}
		for entry := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(entry, "=")
			spec.Env[key] = value
		}
		return spec
	}

	const laravel = "DB_HOST=pg.example DB_PORT=5432 DB_USERNAME=app DB_DATABASE=shop"
	for _, c := range []struct {
		parent, preview string // an empty preview has the parent's variables
		refused         bool
	}{
		{laravel, "", true},
		{"PGHOST=pg.example PGDATABASE=shop", "", true},
		{"WORDPRESS_DB_HOST=192.0.2.7:3306 WORDPRESS_DB_NAME=blog", "", true},
		{"database__connection__host=sql.example database__connection__database=ghost", "", true},
		{"URL=postgres://app@pg.example/shop", laravel, true},
		{laravel, laravel + " DB_DATABASE=preview", false},
		{laravel, laravel + " DB_PORT=5433", false},
		{"DB_HOST=db DB_NAME=shop", "", false},
		{"PGHOST=/var/run/postgresql", "", false},
		{"DB_HOST=localhost", "", false},
		{"MYSQL_ROOT_HOST=%", "", false},
		{"SMTP_HOST=mail.example GPG_HOST=keys.example ALLOWED_HOST=shop.example", "", false},
	} {
		parent := variables(c.parent)
		parent.Project = "shop"
		v := &fsm.State{Services: []fsm.Service{{Name: "web", Spec: parent}}, Projects: []fsm.Project{
			{Name: "shop", Names: []string{"db"}}, {Name: "shop-a", Isolated: true, Preview: fsm.Preview{Parent: "shop"}},
		}}

		err := checkPreviewDatabase(v, markingKeys{}, variables(cmp.Or(c.preview, c.parent)))
		if (err != nil) != c.refused {
			t.Errorf("%q under %q: error = %v, want refused: %t", c.preview, c.parent, err, c.refused)
		}
	}
}

func FuzzDatabasesInParts(f *testing.F) {
	f.Add("DB_HOST", "[::1]:5432,db")
	f.Fuzz(func(t *testing.T, key, value string) {
		for _, u := range databasesInParts(map[string]string{key: value}) {
			leadsOutside(&fsm.State{}, fsm.Project{}, appspec.Spec{}, u.hosts)
			if u.key != key || u.hosts != value {
				t.Errorf("%s=%s was read as %+v", key, value, u)
			}
		}
	})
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
