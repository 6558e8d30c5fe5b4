package docker

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/compose"
)

func TestBuildArgumentsFitTheBuilder(t *testing.T) {
	b := compose.Build{Image: "app", Tags: []string{"app:7"}, Recipe: compose.Recipe{
		Context: "/src",
		Options: []compose.BuildOption{{Flag: "--cache-from", Value: "app:old"}, {Flag: "--cache-from", Value: "type=gha"}},
		Fresh:   []compose.BuildOption{{Flag: "--no-cache", Value: "true"}},
	}}
	legacy := Builder{help: "--cache-from strings"}
	buildx := Builder{help: "--cache-from strings --cache-to strings --load ", buildKit: true, platform: "linux/arm64", passPlatform: true}
	for want, args := range map[string][]string{
		"build --cache-from=app --tag=app --tag=app:7 --cache-from=app:old --force-rm -- /src":                                         legacy.arguments(b, false),
		"build --tag=app --tag=app:7 --cache-from=app:old --cache-from=type=gha --no-cache=true --load --platform=linux/arm64 -- /src": buildx.arguments(b, true),
	} {
		if got := strings.Join(args, " "); got != want {
			t.Errorf("arguments = %s, want %s", got, want)
		}
	}
}

func TestBuilderRefusesWhatItCannotHonour(t *testing.T) {
	builder := Builder{help: "--secret stringArray", platform: "linux/arm64/v8"}
	for _, c := range []struct {
		recipe compose.Recipe
		want   string
	}{
		{compose.Recipe{Platforms: []string{"linux/amd64", "linux/aarch64"}, Options: []compose.BuildOption{{Key: "secrets", Flag: "--secret"}}}, ""},
		{compose.Recipe{Platforms: []string{"linux/amd64"}}, "the file builds for linux/amd64, but the nodes are linux/arm64"},
		{compose.Recipe{Options: []compose.BuildOption{{Key: "ssh", Flag: "--ssh"}}}, "build.ssh: this docker command has no 'build --ssh'"},
	} {
		err := builder.Check(compose.Build{At: "build", Recipe: c.recipe})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error = %v, want %q", c.recipe, err, c.want)
		}
	}
}

func TestBuildWithoutDockerCommand(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := FindBuilder(t.Context(), ""); err == nil || !strings.Contains(err.Error(), "needs the docker command") {
		t.Errorf("error = %v, want one that names the docker command", err)
	}
}
