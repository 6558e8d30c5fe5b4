package compose

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

func TestSecretNames(t *testing.T) {
	for name := range strings.FieldsSeq(`POSTGRESQL_PASS ADMIN_PW MYSQL_PWD MEILI_MASTER_KEY KEY_BASE HASH_SALT PEPPER SENTRY_DSN NEO4J_AUTH
		JWT VAPID_PRIVATE mail__auth__pass smtpPass DBPASS APIKEY`) {
		if !isSecretName(name) {
			t.Errorf("%s is not taken for a secret", name)
		}
	}
	for name := range strings.FieldsSeq(`PWD OLDPWD DB_PASSWORD_FILE KEYCLOAK_HOST BYPASS_CACHE AUTHOR PASSIVE_MODE TZ`) {
		if isSecretName(name) {
			t.Errorf("%s is taken for a secret", name)
		}
	}
}

// Every secret in these definitions contains "hunter".
func TestSecretsAreSealedAndArriveUnchanged(t *testing.T) {
	for _, c := range []struct {
		definition string
		want       []string // entrypoint, command and health command
	}{
		{`command: 'app --from ${FROM_FILE}', environment: {PLAIN: 'x ${FROM_FILE}'}`, []string{"app", "--from", "hunter-1"}},
		{`command: 'redis-server --requirepass hunter2'`, []string{"redis-server", "--requirepass", "hunter2"}},
		{`command: [app, --db-password, 'a "hunter" b', '--token=c; hunter d']`, []string{"app", "--db-password", `a "hunter" b`, "--token=c; hunter d"}},
		{`entrypoint: [sh, -c, 'echo hunter-of-b $${secret:x}'], command: ['$${secret:argument-1}']`,
			[]string{"sh", "-c", "echo hunter-of-b ${secret:x}", "${secret:argument-1}"}},
		{`healthcheck: {test: 'mysqladmin ping -h db -phunter3'}`, []string{"/bin/sh", "-c", "mysqladmin ping -h db -phunter3"}},
		{`healthcheck: {test: [CMD, redis-cli, -a, hunter4, ping]}`, []string{"redis-cli", "-a", "hunter4", "ping"}},
		{`command: ['amqp://u:hunter5@mq'], environment: {"Db:Main": 'Server=db;Password=hunter6;', 2ND: hunter-of-b}`, []string{"amqp://u:hunter5@mq"}},
	} {
		text := "services:\n  a: {image: x, " + c.definition + "}\n  b: {image: x, environment: {B_PW: hunter-of-b}}\n"
		s := findSpec(t, readProject(t, writeProject(t, map[string]string{"compose.yaml": text, ".env": "FROM_FILE=hunter-1\n"})), "a")
		if got := s.ExpandSecrets(slices.Concat(s.Entrypoint, s.Command, s.Health.Command)); !slices.Equal(got, c.want) {
			t.Errorf("%s: the container gets %q, want %q", c.definition, got, c.want)
		}
		sealed, _ := s.MapSecrets(func(_, _, _ string) (string, error) { return "sealed", nil })
		if stored := string(mustRead(json.Marshal(sealed))); strings.Contains(stored, "hunter") {
			t.Errorf("%s: a secret is stored unencrypted: %s", c.definition, stored)
		}
	}
}

func TestOrdinaryArgumentsAreNotSealed(t *testing.T) {
	p := mustConvertServices(t, Cluster{}, `a: {image: postgres, command: 'postgres -p 5433 --password-file /run/pw $${secret:x}',`+
		`environment: {POSTGRES_PASSWORD: postgres, AUTH: "true"}, healthcheck: {test: 'mysql -p"$$PW" --password=$${PW} && true'}}`)
	if s := p.Specs[0]; len(s.SecretArgs) > 0 {
		t.Errorf("secrets = %q, want none", s.SecretArgs)
	}
}

func TestRunningServiceKeepsUnsealedValuesUntilTheyChange(t *testing.T) {
	const service = "a: {image: x, command: 'app --password hunter2', environment: {DB_PASS: hunter2}}"
	before := mustConvertServices(t, Cluster{Level: appspec.ComposeLevel - 1}, service)
	if len(before.Specs[0].SecretArgs) > 0 || len(before.Notes) != 1 || !strings.Contains(before.Notes[0], "upgrade --finish") {
		t.Errorf("before the upgrade: secrets = %q, notes = %q, want only a note", before.Specs[0].SecretArgs, before.Notes)
	}
	running := &before.Specs[0]
	running.Env, running.SecretEnv = running.SecretEnv, nil // earlier releases did not know that name
	cluster := runningCluster(before, appspec.ComposeLevel-1)
	same := mustConvertServices(t, cluster, service)
	if !appspec.SameContainers(*running, same.Specs[0]) || len(same.Notes) != 1 || !strings.Contains(same.Notes[0], staysUnsealed) {
		t.Errorf("unchanged file: spec = %+v, notes = %q, want the same containers and one note", same.Specs[0], same.Notes)
	}
	changed := mustConvertServices(t, cluster, strings.ReplaceAll(service, "hunter2", "hunter3")).Specs[0]
	if changed.SecretEnv["DB_PASS"] != "hunter3" || changed.SecretArgs["argument-1"] != "hunter3" {
		t.Errorf("new password: secret_env = %q, secrets = %q, want it in both", changed.SecretEnv, changed.SecretArgs)
	}
}

func TestJobCommandsAreSealed(t *testing.T) {
	d := newSpecDraft(1)
	d.set(1, []string{"mysqldump", "-phunter2"}, "jobs", "dump", "command")
	(&converter{project: &types.Project{}}).sealArguments(types.ServiceConfig{}, d)
	if _, got := d.stringList("jobs", "dump", "command"); !slices.Equal(got, []string{"mysqldump", "-p${secret:argument-1}"}) {
		t.Errorf("command = %q, want a reference in place of the password", got)
	}
}

// FuzzSealArguments checks that sealing never changes what the container gets.
func FuzzSealArguments(f *testing.F) {
	f.Add("--password", "a${secret:argument-1}", "${secret:x}")
	f.Add("mysql -p'a b' ${secret:", "x://u:p@h", "secret")
	f.Add("--token=\xff\n", "123456", "\xfe123456")
	f.Fuzz(func(t *testing.T, first, second, password string) {
		s := types.ServiceConfig{Name: "a"}
		s.Environment = types.MappingWithEquals{"PASSWORD": &password}
		cr := &converter{project: &types.Project{Services: types.Services{"a": s}}}
		d := newSpecDraft(1)
		d.set(1, []string{first, second, password}, "command")
		_, want := d.stringList("command")
		cr.sealArguments(s, d)
		var spec appspec.Spec
		if err := d.root.Decode(&spec); err != nil || !slices.Equal(spec.ExpandSecrets(spec.Command), want) {
			t.Errorf("%q became %q with secrets %q: %v", want, spec.Command, spec.SecretArgs, err)
		}
		parseReferences(want) // must not panic
	})
}
