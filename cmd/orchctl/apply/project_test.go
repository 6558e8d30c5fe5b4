package apply_test

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func stagingSpec() appspec.Spec {
	return appspec.Spec{Name: "staging-app", Project: "staging", Image: "app:1", Hosts: []string{"app.staging.test"},
		Separated: appspec.Separated{Services: map[string]string{"app": "staging-app"}}}
}

func TestScopedApplyIsRefused(t *testing.T) {
	c, client := clitest.ServeStaging(t)
	withSecret := stagingSpec()
	withSecret.SecretEnv = map[string]string{"PASSWORD": "of an earlier staging-app"}
	withSecret, _ = c.Seal(withSecret)
	type spec = appspec.Spec
	type options = api.ApplyOptions
	for _, x := range []struct {
		want string
		edit func(*spec, *options)
	}{
		{"names no project", func(s *spec, _ *options) { s.Project, s.Separated = "", appspec.Separated{} }},
		{"is for project shop", func(s *spec, _ *options) { s.Project = "shop" }},
		{"--share", func(_ *spec, o *options) { o.Share = true }},
		{"snapshot", func(_ *spec, o *options) { o.Shadowed = true }},
		{"every host", func(s *spec, _ *options) { s.Hosts = nil }},
		{"set x-orch: {hosts: [HOST]}", func(s *spec, _ *options) { s.Hosts, s.Source.Compose = nil, true }},
		{"has the host shop.test", func(s *spec, _ *options) { s.Hosts = append(s.Hosts, "shop.test") }},
		{"publishes port 5432", func(s *spec, _ *options) { s.Ports = []appspec.PublishedPort{{Public: 5432, Container: 1}} }},
		{"publishes port 5433", func(s *spec, _ *options) {
			s.Hosts, s.Protocol, s.PublicPort = nil, appspec.TCP, 5433
		}},
		{"port 6001 is in use outside", func(s *spec, _ *options) { s.Ports = []appspec.PublishedPort{{Public: 6001, Container: 1}} }},
		{"host taken.staging.test is in use outside", func(s *spec, o *options) { s.Hosts, o.RoutesFreed = []string{"taken.staging.test"}, true }},
		{"host *.staging.test is in use outside", func(s *spec, _ *options) { s.Hosts, s.Routes = []string{"*.staging.test"}, []string{"/login"} }},
		{"the name staging-old is in use outside", func(s *spec, _ *options) {
			s.Name, s.Separated.Services = "staging-old", map[string]string{"old": "staging-old"}
		}},
		{"host path", func(s *spec, _ *options) { s.Mounts = []appspec.Mount{{Source: "/srv", Target: "/srv"}} }},
		{"does not belong", func(s *spec, _ *options) {
			s.Volumes = []appspec.Volume{{Name: "data", Target: "/data"}}
		}},
		{"does not belong", func(s *spec, _ *options) { s.Separated.Volumes = map[string]string{"orphan": "staging-orphan"} }},
		{"no such service", func(s *spec, _ *options) { s.DependsOn = map[string]string{"db": "started:optional"} }},
		{"sealed value", func(s *spec, _ *options) { s.SecretEnv = withSecret.SecretEnv }},
		{"no reachable node has", func(s *spec, _ *options) { s.Bundles = []appspec.Bundle{clitest.ProductionBundle} }},
		{"another project's", func(s *spec, _ *options) { s.Image = fsm.ImageKeyPrefix + "0123456789ab" }},
		{"another project's", func(s *spec, _ *options) { s.Image = "docker.io/orch/c1:0123" }},
		{"orchctl push -p staging", func(s *spec, o *options) { s.Image, o.KeepImage = "built", true }},
		{"orchctl push -p staging", func(_ *spec, o *options) { o.Digest = "sha256:built" }},
		{"orchctl push -p staging", func(_ *spec, o *options) { o.Digest = "sha256:0123456789abcdef00" }},
		{"no node has it", func(s *spec, _ *options) { s.Image = "missing" }},
	} {
		s, o, before := stagingSpec(), options{}, c.View().Applied
		x.edit(&s, &o)
		err := client.Apply(t.Context(), s, o)
		if err == nil || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), "prod-site") || c.View().Applied != before {
			t.Errorf("error = %v, want %q, no name of production, and no proposal", err, x.want)
		}
	}
}

func TestScopedUserMustHaveAnImageOrBundleToUseIt(t *testing.T) {
	_, client := clitest.ServeStaging(t)
	ctx, spec := t.Context(), stagingSpec()
	spec.Image, spec.Bundles = "built", []appspec.Bundle{clitest.ProductionBundle}
	if found, err := client.ReplicateBundle(ctx, clitest.ProductionBundle.Digest); found || err != nil {
		t.Errorf("production's bundle: found = %t, %v; want it hidden", found, err)
	}
	if plan, err := client.Plan(ctx, spec, api.ApplyOptions{}); !plan.Missing || err != nil {
		t.Errorf("plan = %+v, %v; want production's image to be missing", plan, err)
	}
	offer := api.ImageOffer{Name: "built", Key: "1:built", Project: "staging", Layers: []string{"guessed"}}
	clitest.WantError(t, client.PushImage(ctx, offer), "do not match")
	offer.Layers, offer.Project = []string{"layer"}, ""
	clitest.WantError(t, client.PushImage(ctx, offer), "names no project")
	offer.Project = "staging"
	err := errors.Join(client.PushImage(ctx, offer), client.PutBundle(ctx, clitest.ProductionBundle.Digest, strings.NewReader("same content")),
		client.Apply(ctx, spec, api.ApplyOptions{}))
	if err != nil {
		t.Errorf("after uploading the same image and bundle: %v", err)
	}
}

func TestScopedUserRunsItsOwnProject(t *testing.T) {
	c, client := clitest.ServeStaging(t)
	const file = "name: app\nimage: app:1\nhosts: [app.staging.test]\nsecret_env: {PASSWORD: x}\nvolumes: [{name: files, target: /files}]\n" +
		"jobs: {report: {schedule: '0 0 * * *', command: [report]}}\n"
	clitest.WriteTestFile(t, "app.yaml", file+"ports: [{public: 6000, container: 1}]\n")
	clitest.MustRun(t, "apply", "-f", "app.yaml", "-p", "staging", "--yes", "--prune")
	clitest.WriteTestFile(t, "saved.yaml", clitest.MustRun(t, "get", "staging-app", "--project="))
	clitest.MustRun(t, "apply", "-f", "saved.yaml", "--yes")
	c.Start("staging-app", 1, "n1")
	for line, want := range map[string]string{
		"ls": "app", "ps": "app/1", "status": "app", "events": "service-added", "history staging-app": "app:1", "job ls": "report",
		"logs staging-app": "| tail", "volume ls": "files", "volume export staging-files --live": "origin", "project ls": "staging", "images": "app:1",
		"restart staging-app": "app", "scale staging-app 1": "app",
	} {
		clitest.WantOutput(t, line+" --project=", want)
	}
	if code, err := client.Exec(t.Context(), api.ExecRequest{Service: "staging-app", Command: []string{"true"}}, api.ExecStreams{Out: io.Discard}); code != 7 {
		t.Errorf("exec = %d, %v; want the command's exit code 7", code, err)
	}

	clitest.WriteTestFile(t, "app.yaml", file)
	clitest.MustRun(t, "apply", "-f", "app.yaml", "-p", "staging", "--yes")
	project, _ := c.View().Project("staging")
	c.Commit(fsm.PutProject{Name: "staging", Isolated: true, Base: project.Index, Settings: fsm.ProjectSettings{Hosts: project.Settings.Hosts}})
	_, err := client.RollBack(t.Context(), "staging-app", 1, "")
	clitest.WantError(t, err, "publishes port 6000")
	_, err = clitest.Run(t, "run", "--revision", "1", "--project=", "staging-app", "--", "true")
	clitest.WantError(t, err, "publishes port 6000")

	clitest.MustRun(t, "service", "rm", "staging-app", "--project=", "--yes")
	c.RemoveContainers("staging-app")
	clitest.MustRun(t, "volume", "rm", "staging-files", "--project=", "--yes")
}

func TestScopedAdminImportsADirectory(t *testing.T) {
	c, client := clitest.ServeStaging(t)
	_, err := client.DefineNames(t.Context(), "staging", api.ProjectNames{Volumes: []string{"orphan"}})
	clitest.WantError(t, err, "does not belong")
	_, err = client.DefineNames(t.Context(), "staging", api.ProjectNames{Volumes: []string{"../x"}})
	clitest.WantError(t, err, "expected the name of a volume")

	if err := os.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "data/f", "x")
	clitest.WriteTestFile(t, "compose.yaml", "services:\n  app:\n    image: app:1\n    volumes: ['./data:/var/lib/postgresql/data']\n")
	clitest.MustRun(t, "apply", "-f", "compose.yaml", "-p", "staging", "--yes", "--import-data")
	sv, _ := c.View().Service("staging-app")
	if records := c.View().VolumesOf(sv.Spec, 1); len(records) != 1 || records[0].Project != "staging" || records[0].Incoming == "" {
		t.Errorf("volumes = %+v, want an imported one of staging", records)
	}
}
