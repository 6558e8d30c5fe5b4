package compose

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/distribution/reference"
	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func TestBuildKeysBecomeFlags(t *testing.T) {
	p := mustReadFound(t, Input{Env: map[string]string{"PASSED": "from-shell", "TOKEN": "hunter2"}}, map[string]string{
		"app/prod.Dockerfile": "", "key.txt": "",
		"compose.yaml": `name: shop
services:
  web:
    build:
      context: app
      dockerfile: prod.Dockerfile
      args: [A=hunter3, PASSED, UNSET]
      target: final
      labels: {team: a}
      cache_from: [shop:cache]
      network: none
      extra_hosts: ["db=10.0.0.1"]
      shm_size: 1m
      secrets: [key, {source: token, target: npm}]
      ssh: [default]
      tags: [shop:7]
      no_cache: true
      additional_contexts: {base: "service:base"}
  base:
    profiles: [never]
    build: {context: "https://git.example/base.git#main:dir"}
secrets: {key: {file: key.txt}, token: {environment: TOKEN}}
`})
	if len(p.Builds) != 2 || p.Builds[0].Recipe.Context != "https://git.example/base.git#main:dir" || !slices.Equal(p.Builds[1].Needs, []string{"shop-base"}) {
		t.Fatalf("builds = %+v, want base and then web", p.Builds)
	}
	web, flags := p.Builds[1], ""
	for _, o := range web.Recipe.Options {
		flags += fmt.Sprintf(" %s %s", o.Flag, o.Value)
	}
	dir, _ := os.Getwd()
	want := " --file ./app/prod.Dockerfile --build-arg A --build-arg PASSED --secret id=key,src=./key.txt --secret id=npm,env=ORCH_BUILD_SECRET_1" +
		" --ssh default --label team=a --target final --network none --add-host db:10.0.0.1 --cache-from shop:cache --shm-size 1048576" +
		" --build-context base=docker-image://shop-base"
	if flags = strings.ReplaceAll(flags, dir, "."); flags != want {
		t.Errorf("flags =\n%s, want\n%s", flags, want)
	}
	if env := []string{"A=hunter3", "PASSED=from-shell", "ORCH_BUILD_SECRET_1=hunter2"}; !slices.Equal(web.Recipe.Env, env) || len(web.Recipe.Fresh) != 1 {
		t.Errorf("recipe = %+v, want the environment %q and --no-cache", web.Recipe, env)
	}
	if spec := findSpec(t, p, "web"); spec.Image != "shop-web" || spec.Pull != appspec.PullNever || web.Optional {
		t.Errorf("image = %s, pull = %s, optional = %v; want shop-web, which is never pulled", spec.Image, spec.Pull, web.Optional)
	}
}

func TestSourcesAreOnlyNeededIfNoImageCanBePulled(t *testing.T) {
	for _, c := range []struct {
		keys     string
		in       Input
		accepted bool
	}{
		{keys: "image: app, build: .", accepted: true},
		{keys: "build: .", in: Input{NoBuild: true}, accepted: true},
		{keys: "build: {dockerfile_inline: FROM scratch}", accepted: true},
		{keys: "build: ."},
		{keys: "build: {context: none, dockerfile_inline: FROM scratch}"},
		{keys: "image: app, build: ., pull_policy: build"},
		{keys: "image: app, build: .", in: Input{Build: true}},
	} {
		_, err := readFound(t, c.in, map[string]string{"compose.yaml": "services: {web: {" + c.keys + "}}"})
		if (err == nil) != c.accepted || err != nil && !strings.Contains(err.Error(), "compose.yaml:1: services.web.build: ") {
			t.Errorf("%s with %+v: error = %v, want accepted = %v", c.keys, c.in, err, c.accepted)
		}
	}
}

func TestOneImageHasOneBuild(t *testing.T) {
	files := map[string]string{"Dockerfile": "", "compose.yaml": "services:\n  a: {image: app, build: .}\n  b: {image: 'app:latest', build: .}\n"}
	if p := mustReadFound(t, Input{}, files); len(p.Builds) != 1 {
		t.Errorf("builds = %+v, want one", p.Builds)
	}
	files["compose.yaml"] += "  c: {image: app, build: {target: other}}\n"
	_, err := readFound(t, Input{}, files)
	wantFaults(t, err, "compose.yaml:4: services.c.build: image app is also built with other settings")
}

func TestBuiltImageNamesAreValidAndDistinct(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		project := rapid.StringMatching(`[a-z0-9][a-z0-9_-]{0,200}`).Draw(rt, "project")
		services := rapid.SliceOfNDistinct(rapid.StringMatching(`[aA0._-]{1,5}`), 2, 2, rapid.ID).Draw(rt, "services")
		a, b := builtImageName(project, services[0]), builtImageName(project, services[1])
		if _, err := reference.ParseNormalizedNamed(a); err != nil || a == b {
			rt.Errorf("names = %q and %q: %v", a, b, err)
		}
	})
}
