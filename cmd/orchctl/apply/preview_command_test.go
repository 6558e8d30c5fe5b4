package apply_test

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func previewSpec(t *testing.T, l *clitest.FakeLeader, name string) appspec.Spec {
	t.Helper()
	sv, ok := l.View().Service("staging-pr-1-" + name)
	if !ok {
		t.Fatalf("the preview has no service %s", name)
	}
	return sv.Spec
}

const productionFile = `services:
  web:
    image: web
    scale: 3
    mem_limit: 4g
    environment: {SITE: "${ORCH_PUBLIC_URL}/login", ALLOWED: "${ORCH_PUBLIC_HOST}", OLD: "https://shop.example/a"}
    x-orch:
      hosts: [shop.example, www.shop.example]
      redirect: {www.shop.example: "https://shop.example", /away: "https://shop.example/b", /old: /new}
      health: {path: /up, host: shop.example}
      shared_with: [blog]
      certificates: [{host: mail.shop.example, target: /etc/tls}]
      jobs: {report: {schedule: "0 3 * * *", command: [report]}}
  db:
    image: postgres
    mem_limit: 300m
    ports: ["5432:5432"]
    volumes: ["outside:/b", "./files:/var/lib/postgresql/data"]
  queue: {image: queue, volumes: ["named:/a"]}
volumes:
  named: {name: db-data, x-orch: {backup: {every: 1h}, if_lost: restore}}
  outside: {external: true}
`

func TestPreviewRewritesTheFile(t *testing.T) {
	l := clitest.WithStaging(t)
	stdout, notes := clitest.PreviewUp(t, productionFile)
	if stdout != "http://pr-1-staging.pre.example\n" {
		t.Errorf("stdout = %q, want only the URL", stdout)
	}
	for _, want := range []string{"left out: jobs; shared_with; certificates", "left out: published ports", "left out: backups; if_lost: restore", "redirect of /away is left out",
		"redirect of www.shop.example is left out", "one container instead of 3", "1024 MiB of memory instead of 4096", "OLD names a host of the parent", "volume outside is external"} {
		if strings.Count(notes, want) != 1 {
			t.Errorf("want %q once in\n%s", want, notes)
		}
	}
	web, db := previewSpec(t, l, "web"), previewSpec(t, l, "db")
	if web.Health.Host != "pr-1-staging.pre.example" || len(web.Redirect) != 1 || web.Env["SITE"] != "http://pr-1-staging.pre.example/login" {
		t.Errorf("web = %+v, want the preview's host in its check and variable, and one redirect", web)
	}
	if web.Env["ALLOWED"] != "pr-1-staging.pre.example" || db.Env["ORCH_PUBLIC_HOST"] != web.Env["ALLOWED"] {
		t.Errorf("variables = %q and %q, want the preview's host in both", web.Env, db.Env)
	}
	if !db.Private || db.Resources.MemoryMiB != 300 || db.Env["ORCH_PUBLIC_URL"] != "http://pr-1-staging.pre.example" {
		t.Errorf("db = %+v, want it private, with its own limit and the URL", db)
	}
	if mib := previewSpec(t, l, "queue").Resources.PlacementMemoryMiB(); mib != 256 {
		t.Errorf("queue has no limit and counts as %d MiB, want 256 as in the parent", mib)
	}
	if p, _ := l.View().Project("staging-pr-1"); len(p.DeletableVolumes) != 3 {
		t.Errorf("volumes = %+v, of which %q are the preview's own; want three", db.Volumes, p.DeletableVolumes)
	}
	if _, out := clitest.PreviewUp(t, productionFile); strings.Contains(out, "applied") {
		t.Errorf("the same file was applied again:\n%s", out)
	}
	clitest.PreviewUp(t, "services: {web: {image: web}}")
	if sv, ok := l.View().Service(db.Name); ok && !sv.Removing {
		t.Error("db was not pruned")
	}
}

func TestPreviewUpPrintsNoClusterNamesOrEmptyHeading(t *testing.T) {
	clitest.WithStaging(t)
	if _, out := clitest.PreviewUp(t, "services: {web: {image: web, mem_limit: 64m, ports: ['80:80']}}"); strings.Contains(out, "is called") || strings.Contains(out, ":\n\n") {
		t.Errorf("output:\n%s", out)
	}
}

func TestSleepingPreviewShowsAsStoppedAfterStop(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.PreviewUp(t, clitest.WebAndDB)
	p, _ := l.View().Project("staging-pr-1")
	if _, err := l.ProposeHere(t.Context(), fsm.SleepPreview{Project: p.Name, LastUsed: p.Preview.Sleep.LastUsed}); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "stop", "web", "-p", p.Name)
	clitest.WantOutput(t, "preview ls", "sleeping")
	clitest.MustRun(t, "stop", "-p", p.Name, "--yes")
	clitest.WantOutput(t, "preview ls", "stopped")
}

func TestPreviewHosts(t *testing.T) {
	for name, c := range map[string]struct{ services, flags, want string }{
		"published ports": {services: `front: {image: a, ports: ["3000:3000"], depends_on: [api]}, api: {image: b, ports: ["8000:8000"]}`, want: "api:api- front:"},
		"--web":           {services: `front: {image: a, ports: ["3000:3000"]}, api: {image: b, ports: ["8000:8000"]}`, flags: "--web api", want: "api: front:front-"},
		"port 80":         {services: `api: {image: b, ports: ["8000:8000"]}, front: {image: a, ports: ["80:80"]}`, want: "api:api- front:"},
		"paths": {services: `api: {image: a, x-orch: {hosts: [a.example], routes: [/api]}}, docs: {image: a, x-orch: {hosts: [docs.a.example]}},
  front: {image: a, x-orch: {hosts: [a.example]}}`, want: "api: docs:docs- front:"},
		"paths of every host": {services: `api: {image: a, x-orch: {routes: [/api]}}, front: {image: a, ports: ["80:80"]}`, want: "api: front:"},
		"unset variables":     {services: `api: {image: a, x-orch: {hosts: ["api.${UNSET}.x"]}}, front: {image: a, x-orch: {hosts: ["${UNSET}"]}}`, want: "api:api- front:"},
		"not for visitors":    {services: `adminer: {image: adminer, ports: ["8080:8080"]}, local: {image: a, ports: ["127.0.0.1:8000:8000"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.WithStaging(t)
			for range 2 { // a running service is converted in other ways
				stdout, _ := clitest.PreviewUp(t, "services: {"+c.services+"}", append(strings.Fields(c.flags), "-o", "json")...)
				var got []string
				for _, sv := range l.View().ProjectServices("staging-pr-1") {
					for _, host := range sv.Spec.Hosts {
						got = append(got, sv.Spec.NameInFile()+":"+strings.TrimSuffix(host, "pr-1-staging.pre.example"))
					}
				}
				var info api.PreviewInfo
				if err := json.Unmarshal([]byte(stdout), &info); err != nil || strings.Join(got, " ") != c.want || (info.URL == "") != (c.want == "") {
					t.Fatalf("hosts = %q, want %q; stdout = %s", got, c.want, stdout)
				}
			}
		})
	}
}

func TestPreviewReadsDotEnvOnlyIfNamed(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.WriteTestFile(t, ".env", "COMPOSE_PROJECT_NAME=staging\nLIVE=1\n")
	clitest.WriteTestFile(t, "preview.env", "TEST=1\n")
	const file = "services: {web: {image: 'web:${LIVE:-none}', env_file: .env}}"
	for _, c := range []struct{ flags, image, variable string }{{"", "web:none", ""}, {"--env-file preview.env", "web:none", "TEST"}, {"--env-file .env", "web:1", "LIVE"}} {
		if _, out := clitest.PreviewUp(t, file, strings.Fields(c.flags)...); strings.Contains(out, ".env was not read") != (c.flags == "") {
			t.Errorf("with %q: want a note on .env only without --env-file, got\n%s", c.flags, out)
		}
		web := previewSpec(t, l, "web")
		for _, name := range []string{"LIVE", "TEST"} {
			if has := web.Env[name]+web.SecretEnv[name] != ""; has != (name == c.variable) || web.Image != c.image {
				t.Errorf("with %q: image = %s, has %s = %t", c.flags, web.Image, name, has)
			}
		}
	}
	// As for every command, .env may name the project of the directory.
	clitest.WantOutput(t, "preview up pr-2 -f app.yaml --dry-run", "would be created as project staging-pr-2")
}

func TestPreviewOfTheParentsSpecsHasItsOwnNames(t *testing.T) {
	l := clitest.WithStaging(t)
	const specs = "name: db\nimage: db\nprivate: true\nvolumes: [{name: data, target: /data}]\n---\n" +
		"name: web\nimage: web\nhosts: [a.example]\ndepends_on: {db: started}\n"
	clitest.WriteTestFile(t, "parent.yaml", specs)
	clitest.MustRun(t, "apply", "-p", "staging", "-f", "parent.yaml")
	if clitest.PreviewUp(t, specs); previewSpec(t, l, "db").Volumes[0].Scope != appspec.ScopeCluster {
		t.Error("the volume does not have scope cluster, as that of the parent has")
	}
	clitest.PreviewUp(t, clitest.MustRun(t, "get", "-p", "staging"))
	web, db := previewSpec(t, l, "web"), previewSpec(t, l, "db")
	if web.DependsOn[db.Name] == "" || db.Volumes[0].Name != "staging-pr-1-data" {
		t.Errorf("web = %+v and db = %+v, want only the preview's names", web, db)
	}
	if _, notes := clitest.PreviewUp(t, clitest.MustRun(t, "get", "web", "-p", "staging")); len(previewSpec(t, l, "web").DependsOn) != 0 || !strings.Contains(notes, "depends_on staging-db") {
		t.Errorf("web still depends on a service that is not in the file:\n%s", notes)
	}
}

func TestRefusedPreviewChangesNothing(t *testing.T) {
	l := clitest.WithStaging(t)
	for _, c := range []struct{ file, flags, want string }{
		{"services: {web: {image: web, volumes: ['/srv/data:/data']}}", "", "cannot mount /srv/data"},
		{"services: {web: {image: web, x-orch: {project: staging}}}", "", "x-orch.project: a preview is one project"},
		{"name: web\nimage: web\nproject: blog\n", "", "has 'project: blog'"},
		{"services: {web: {image: '${UNSET:?}'}}", "", "UNSET"},
		{clitest.WebAndDB, "--web db", "--web db: expected"},
		{clitest.WebAndDB, "--ttl 0", "--ttl 0s: expected"},
		{clitest.WebAndDB, "--with-data", "--preview-data"},
		{clitest.WebAndDB, "-p blog", "--preview-domain"},
	} {
		clitest.WriteTestFile(t, "app.yaml", c.file)
		clitest.WantRejectedWithoutChange(t, l, "preview up pr-1 -p staging -f app.yaml "+c.flags, c.want)
	}
	before := l.View().Applied
	if clitest.PreviewUp(t, clitest.WebAndDB, "--dry-run"); l.View().Applied != before {
		t.Error("a dry run changed the cluster")
	}
	clitest.PreviewUp(t, clitest.WebAndDB)
	clitest.WantRejectedWithoutChange(t, l, "apply -f app.yaml -p staging-pr-1", "'orchctl preview up pr-1 -p staging'")
	clitest.WantRejectedWithoutChange(t, l, "down -p staging-pr-1 --yes", "'orchctl preview rm pr-1 -p staging'")
	clitest.WantRejectedWithoutChange(t, l, "project rm staging-pr-1", "'orchctl preview rm pr-1 -p staging'")
	clitest.WantRejectedWithoutChange(t, l, "preview rm pr-1 -p stagign --yes", "no such project")
	clitest.WantRejectedWithoutChange(t, l, "preview rm staging-pr-1 -p staging --yes", "'orchctl preview rm pr-1 -p staging'")
	clitest.WantRejectedWithoutChange(t, l, "preview rm pr-1 -p staging-pr-1 --yes", "'orchctl preview rm pr-1 -p staging'")
	for _, verb := range []string{"up", "rm"} {
		for _, name := range []string{"", " "} {
			_, err := clitest.Run(t, "preview", verb, "-p", "staging", "--", name)
			clitest.WantError(t, err, "invalid preview name")
		}
	}
	clitest.WantOutput(t, "preview rm pr-2 -p staging", "project staging has no preview pr-2")
	clitest.WantOutput(t, "preview ls", "LAST USED", "pr-1")
}

func TestPreviewThatLacksAVariableSaysWhatWasNotRead(t *testing.T) {
	clitest.WithStaging(t)
	clitest.WriteTestFile(t, ".env", "TAG=1\n")
	clitest.WriteTestFile(t, "app.yaml", `services:
  web: {image: "web:${TAG:?}", environment: {SELF: "${ORCH_PUBLIC_URL_WEB:?}"}}`)
	var out bytes.Buffer
	err := clitest.Execute(t.Context(), strings.Fields("preview up pr-1 -p staging -f app.yaml"), &out, &out)
	if err == nil || !strings.Contains(err.Error(), "TAG") || strings.Contains(err.Error(), "ORCH_PUBLIC") ||
		!strings.Contains(out.String(), ".env was not read") {
		t.Errorf("error = %v after %q, want one about TAG after the note on .env", err, &out)
	}
}

func TestEachWebServiceOfAPreviewHasVariables(t *testing.T) {
	l, long := clitest.WithStaging(t), "my_"+strings.Repeat("a", 27)
	suffix := "_MY_" + strings.Repeat("A", 27)
	clitest.WriteTestFile(t, "app.yaml", `services:
  web: {image: web, environment: {API: "${ORCH_PUBLIC_URL`+suffix+`:?}/v1"}, x-orch: {hosts: [a.example]}}
  db: {image: db, environment: {SITE: "${ORCH_PUBLIC_HOST_WEB}"}}
  `+long+`: {image: api, x-orch: {hosts: [api.a.example]}}`)
	const project = "staging-update-dependencies-of-the-frontend"
	out := clitest.MustRun(t, strings.Fields("preview up update-dependencies-of-the-frontend -p staging -f app.yaml --wait 0")...)
	if strings.Contains(out, "ORCH_PUBLIC_HOST_WEB") {
		t.Errorf("a variable is reported as missing:\n%s", out)
	}
	specs := map[string]appspec.Spec{}
	for _, sv := range l.View().ProjectServices(project) {
		specs[sv.Spec.NameInFile()] = sv.Spec
	}
	host, web, db := specs[strings.ReplaceAll(long, "_", "-")].Hosts[0], specs["web"], specs["db"]
	if web.Env["API"] != "http://"+host+"/v1" || db.Env["ORCH_PUBLIC_HOST"+suffix] != host ||
		db.Env["SITE"] != web.Hosts[0] || db.Env["ORCH_PUBLIC_URL_DB"] != "" {
		t.Errorf("variables = %q and %q, want the hosts %s and %s", web.Env, db.Env, host, web.Hosts[0])
	}
	if clitest.PreviewUp(t, "name: web\nimage: web\n"); len(previewSpec(t, l, "web").Env) != 2 {
		t.Errorf("a single web service has the variables %q, want only the preview's two", previewSpec(t, l, "web").Env)
	}
}

func TestPreviewOfABranch(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.WriteTestFile(t, "app.yaml", "services:\n  web: {image: web, x-orch: {hosts: [shop.example]}}\n")
	const up, name = "preview up -p staging -f app.yaml --wait 0 ", "feature-login-48fad0826e"
	const notice = `branch "feature/Login" is preview ` + name + " (-p staging-" + name + ")\n"
	for range 2 {
		out, errOut, err := clitest.RunWithStreams(t, up+"feature/Login")
		if err != nil || !strings.HasSuffix(out, "//"+name+"-staging.pre.example\n") {
			t.Fatalf("stdout = %q, error = %v; want the URL of %s\n%s", out, err, name, errOut)
		}
		if strings.Count(errOut, notice) != 1 {
			t.Errorf("stderr = %q, want %q once", errOut, notice)
		}
	}
	clitest.WantOutput(t, "ls -p staging-"+name, "web")
	for _, other := range []string{"feature/login", "feature-login", strings.Repeat("long-", 20) + "x", "日本語"} {
		clitest.MustRun(t, strings.Fields(up+other)...)
	}
	if previews := l.View().Previews("staging"); len(previews) != 5 {
		t.Errorf("previews = %+v, want one for each of 5 branches", previews)
	}
	clitest.MustRun(t, strings.Fields("preview rm feature/Login -p staging --yes --wait 0")...)
	for _, p := range l.View().Previews("staging") {
		if want := p.Preview.Name == name; p.Preview.Removing != want {
			t.Errorf("preview %s: removing = %t, want %t", p.Preview.Name, p.Preview.Removing, want)
		}
	}
}

func TestPreviewUpRetriesOnlyFailedRuns(t *testing.T) {
	const name = "staging-pr-1-app"
	place := fsm.Place{Service: name, Number: 1, Node: "n1", Port: 8500}
	exit := fsm.Observe{Node: "n1", Service: name, Number: 1, Generation: 1, Phase: fsm.Stopped}
	complete := exit
	complete.Completed = true
	stop := fsm.StopService{Service: name, Stopped: true}
	begin := fsm.BeginTask{Service: name, Build: 1, Node: "n1"}
	end := fsm.EndTask{Service: name, Build: 1, Attempt: 1, Node: "n1"}
	for title, c := range map[string]struct {
		key      string
		commands []fsm.Command
		want     uint64
	}{
		"failed run":     {"run_once: true", []fsm.Command{place, exit}, 2},
		"completed run":  {"run_once: true", []fsm.Command{place, complete}, 1},
		"stopped":        {"run_once: true", []fsm.Command{place, exit, stop}, 1},
		"failed before":  {"before: [migrate]", []fsm.Command{begin, end}, 2},
		"running before": {"before: [migrate]", []fsm.Command{begin}, 1},
	} {
		t.Run(title, func(t *testing.T) {
			l, file := clitest.WithStaging(t), "name: app\nimage: app\n"+c.key+"\n"
			clitest.PreviewUp(t, file)
			for _, command := range c.commands {
				if _, err := l.ProposeHere(t.Context(), command); err != nil {
					t.Fatal(err)
				}
			}
			clitest.PreviewUp(t, file, "--dry-run")
			clitest.PreviewUp(t, file)
			_, out := clitest.PreviewUp(t, file)
			if sv, _ := l.View().Service(name); sv.Newest().Build != c.want {
				t.Errorf("build = %d, want %d\n%s", sv.Newest().Build, c.want, out)
			}
		})
	}
}

func TestPreviewUpWarnsOfSeedsThatASleepLoses(t *testing.T) {
	const seed = `seed: {image: seed, depends_on: [db]},
  web: {image: web, depends_on: {seed: {condition: service_completed_successfully}}}`
	for name, c := range map[string]struct{ services, want string }{
		"tmpfs":      {`db: {image: store, tmpfs: [/run, /store]}, ` + seed, "db-data:/store"},
		"no volume":  {`db: {image: store}, ` + seed, ""},
		"log volume": {`db: {image: store, tmpfs: [/store], volumes: [/logs]}, ` + seed, "db-data:/store"},
		"indirect":   {`db: {image: api, depends_on: [kv]}, kv: {image: kv, tmpfs: [/kv]}, ` + seed, "kv-data:/kv"},
		"before":     {`db: {image: postgres, tmpfs: [/pg]}, web: {image: web, x-orch: {before: [seed]}}`, "db-data:/pg"},
		"volume":     {`db: {image: store, tmpfs: [/run], volumes: [/store]}, ` + seed, ""},
		"no seed":    {`db: {image: postgres, tmpfs: [/pg]}, web: {image: web, depends_on: [db]}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.WithStaging(t)
			_, out := clitest.PreviewUp(t, "services: {"+c.services+"}")
			var got []string
			advice := regexp.MustCompile(`warning: .* sleeps.*Compose: '(.*)'`)
			for _, match := range advice.FindAllStringSubmatch(out, -1) {
				got = append(got, match[1])
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("advised volumes = %q, want %q\n%s", got, c.want, out)
			}
		})
	}
}

func TestPreviewRunsTasksWithoutAnEntrypointIfItsParentDoes(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.WriteTestFile(t, "stored.yaml",
		"{name: app, project: staging, image: app, private: true, before: [migrate]}")
	clitest.MustRun(t, "apply", "-f", "stored.yaml", "--yes")

	clitest.PreviewUp(t, `services:
  app: {image: app, x-orch: {before: [migrate]}}
  added: {image: added, x-orch: {before: [migrate]}}
`)
	for name, want := range map[string]string{"app": "", "added": appspec.InheritEntrypoint} {
		if got := strings.Join(previewSpec(t, l, name).TaskEntrypoint, " "); got != want {
			t.Errorf("task_entrypoint of %s = %q, want %q", name, got, want)
		}
	}
}
