package ui

import (
	"reflect"
	"strings"
	"testing"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

const specWithSecrets = `name: web
image: web:3
command: [serve, "postgres://app:s3cret@db/app", two words]
env: {PASSWORD: s3cret, MODE: s3cret}
secret_env: {TOKEN: s3cret}
labels: {users: s3cret}
headers: {X-Origin: s3cret}
page: <p>s3cret</p>
hosts: [web.test]
files: [{target: /plain, content: s3cret}, {target: /sealed, content: s3cret, secret: true}]
resources: {memory_mib: unlimited}
jobs: {report: {schedule: "@daily", command: [report, --api-key, s3cret]}}
`

func TestConfigurationHasNoSecrets(t *testing.T) {
	withCluster(t, fsm.RoleAdmin, func(t *testing.T, c *testCluster) {
		specs, err := specfile.Parse("web.yaml", []byte(specWithSecrets))
		if err != nil {
			t.Fatal(err)
		}
		specs[0].BasicAuth, specs[0].SecretArgs = map[string]string{"ann": "s3cret"}, map[string]string{"url": "s3cret"}
		c.commit(fsm.PutService{Spec: specs[0]})
		var got strings.Builder
		for _, s := range call[[]setting](c, "GET /api/v1/services/web/configuration", "") {
			got.WriteString(s.Key + " = " + strings.Join(s.Lines, " | ") + "\n")
		}
		const want = `image = web:3
command = serve postgres://(hidden)@db/app "two words"
env = MODE | PASSWORD
secret_env = TOKEN
secrets = url
labels = users
hosts = web.test
headers = X-Origin
page = (hidden)
files = target: /plain, content: (hidden) | target: /sealed, content: (hidden), secret: true
jobs = report: {schedule: @daily, command: report --api-key (hidden)}
basic_auth = ann
resources = memory_mib: unlimited | cpus: 1 | pids: 256
`
		if got.String() != want {
			t.Errorf("configuration:\n%s\nwant:\n%s", &got, want)
		}
		c.expect("postgres://(hidden)@db", "GET /api/v1/services/web/revisions", "")
		c.expect("postgres://(hidden)@db", "POST /api/preview", `{"action": "rollback", "service": "web", "revision": 2}`)
		c.expect("no_such_service", "GET /api/v1/services/db/configuration", "")
	})
}

func TestConfigurationOmitsInternalKeys(t *testing.T) {
	got, err := listSettings(appspec.Spec{
		Name: "shop-web", Image: "web:3", Project: "shop", Hostname: "web",
		ImageTmp:  true,
		Separated: appspec.Separated{Services: map[string]string{"web": "shop-web"}},
		Bundles:   []appspec.Bundle{{Target: "/site", Digest: "sha256:12"}, {Target: "/cache", Writable: true}},
	})
	want := []setting{
		{"image", []string{"web:3"}},
		{"project", []string{"shop"}},
		{"bundles", []string{"target: /site", "target: /cache, writable: true"}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("settings = %v, %v; want %v", got, err, want)
	}
}

func TestConfigurationNeedsTheDeployRole(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.expect("403 Forbidden", "GET /api/v1/services/web/configuration", "")
	})
}
