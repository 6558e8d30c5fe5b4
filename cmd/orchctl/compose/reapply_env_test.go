package compose

import (
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func mustConvertWithEnv(t *testing.T, services, env string, cluster Cluster) Project {
	t.Helper()
	return convertFile(t, writeProject(t, localFiles{"compose.yaml": "name: shop\nservices:\n  " + services + "\n", ".env": env, "own.env": "LOG=no\n"}), cluster)
}

func TestEnvFileChangesOnlyServicesThatUseTheValue(t *testing.T) {
	const app = "app: {image: x, env_file: .env, command: 'app ${DEBUG:-}'}\n  other: "
	for _, c := range []struct {
		other, before, after string
		onlyIfRunning        bool // a new service may be converted differently
	}{
		{"{image: x, command: 'redis-server --protected-mode no'}", "", "DEBUG=no", false},
		{"{image: x, environment: {TLS: 'no'}, healthcheck: {test: [CMD, check, 'no']}}", "", "DEBUG=no", false},
		{"{image: x, env_file: own.env, x-orch: {env: {TLS: 'no'}, before: [migrate, 'no']}}", "", "DEBUG=no", false},
		{"{image: x, command: [sh, -c, 'serve ${A} no']}", "A=zebra", "A=zebra\nDEBUG=no", false},
		{"{image: x, command: 'serve shop', environment: {DB: shop}}", "PASSWORD=hunter2", "PASSWORD=shop", true},
		{"{image: x, command: [sh, -c, 'serve shop:${A}']}", "A=zebra", "A=zebra\nPASSWORD=shop", true},
		{"{image: x, configs: [c]}\nconfigs: {c: {content: 'db = shop'}}", "", "PASSWORD=shop", true},
		{"{image: x, command: 'serve ${MODE:-fast}', environment: {MODE: '${MODE:-fast}'}}", "", "MODE=fast", true},
		{"{image: x}", "", "URL=other:7000", true},
		{"{image: x}", "", "URL=http://other:8080", true},
		{"{image: redis, command: 'redis-server --requirepass ${A}'}", "A=zebra", "A=zebra\nURL=redis://other:6379", true},
	} {
		for _, env := range [][2]string{{c.before, c.after}, {c.after, c.before}} {
			first := mustConvertWithEnv(t, app+c.other, env[0], Cluster{})
			clusters := []Cluster{runningCluster(first, appspec.ComposeLevel)}
			if !c.onlyIfRunning {
				clusters = append(clusters, Cluster{})
			}
			for _, cluster := range clusters {
				second := mustConvertWithEnv(t, app+c.other, env[1], cluster)
				if got, want := findSpec(t, second, "other"), findSpec(t, first, "other"); !reflect.DeepEqual(got, want) {
					t.Errorf("%s, from %q to %q:\n got %+v\nwant %+v", c.other, env[0], env[1], got, want)
				}
			}
		}
	}
}

func TestChangedValuesFromEnvFileArriveSealed(t *testing.T) {
	for _, services := range []string{
		"other: {image: x, command: [serve, 'a ${A} b'], environment: {V: '${A}'}}",
		"base: &base {image: x, command: [serve, 'a ${B:-${A}} b'], environment: [A]}\n  other: {<<: *base}",
		"base: {image: x, command: [serve, 'a $A b'], env_file: .env}\n  other: {extends: base}",
	} {
		first := mustConvertWithEnv(t, services, "A=zebra", Cluster{})
		for _, cluster := range []Cluster{{}, runningCluster(first, appspec.ComposeLevel)} {
			s := findSpec(t, mustConvertWithEnv(t, services, "A=okapi", cluster), "other")
			if s.ExpandSecrets(s.Command)[1] != "a okapi b" || strings.Contains(s.Command[1], "okapi") || len(s.Env) > 0 || len(s.SecretEnv) != 1 {
				t.Errorf("%s: command = %q, secrets = %q, env = %q; want the new value, sealed", services, s.Command, s.SecretArgs, s.Env)
			}
		}
	}
}

func TestGuessedPortFollowsChangesThatCouldBreakIt(t *testing.T) {
	const app = "app: {image: x, env_file: .env}\n  other: "
	for _, c := range []struct {
		other, before, after string
		port                 int
		protocol, check      string
	}{
		{"{image: x}", "URL=other:7000", "URL=other:7001", 7001, appspec.TCP, appspec.HealthTCP},
		{"{image: x, environment: [PORT]}", "URL=other:7000\nPORT=7000", "PORT=7001", 8000, appspec.TCP,
			appspec.HealthNone},
		{"{image: 'x:${TAG}'}", "URL=other:7000\nTAG=1", "TAG=2", 8000, appspec.TCP, appspec.HealthNone},
		{"{image: x, ports: ['8080:8080']}", "", "URL=grpc://other:8080", 8080, appspec.TCP, appspec.HealthTCP},
	} {
		first := mustConvertWithEnv(t, app+c.other, c.before, Cluster{})
		s := findSpec(t, mustConvertWithEnv(t, app+c.other, c.after, runningCluster(first, appspec.ComposeLevel)),
			"other")
		if s.ContainerPort != c.port || s.Protocol != c.protocol || s.Health.Type != c.check {
			t.Errorf("%+v: got port %d, protocol %q, check %s", c, s.ContainerPort, s.Protocol, s.Health.Type)
		}
	}
}

// compose.json has the specs that the release of level 17 made of the file beside it. Never
// regenerate it.
func TestUnchangedFileOfLevel17ReplacesNothing(t *testing.T) {
	var released Project
	if err := json.Unmarshal(mustRead(os.ReadFile("testdata/level-17/compose.json")), &released.Specs); err != nil {
		t.Fatal(err)
	}
	for _, level := range []int{17, fsm.NewestLevel} {
		cluster := runningCluster(released, appspec.ComposeLevel)
		cluster.Level = level
		p := convertFile(t, "testdata/level-17/compose.yaml", cluster)
		for _, old := range released.Specs {
			s := findSpec(t, p, old.Name)
			if level >= fsm.ProjectLevel && strings.HasPrefix(s.Name, "optional-") { // these change without a new container
				s.DependsOn, s.Health.IgnoreAfter = old.DependsOn, old.Health.IgnoreAfter
			}
			if got, want := mustRead(json.Marshal(s)), mustRead(json.Marshal(old)); string(got) != string(want) {
				t.Errorf("level %d:\n got %s\nwant %s", level, got, want)
			}
		}
	}
}

// FuzzKeepRunningSpans checks that what is kept has the running command's text around it.
func FuzzKeepRunningSpans(f *testing.F) {
	f.Add("a:b:c d", "${secret:argument-1}:${secret:argument-2} d")
	f.Add("(\xff", "(${secret:argument-1}")
	f.Add("x", "\xff")
	f.Fuzz(func(t *testing.T, arg, running string) {
		found := [][]span{nil}
		keepRunningSpans(found, []string{arg}, []string{running})
		got, want := strings.Join(textBetween(arg, found[0]), ""), generatedReferenceRE.ReplaceAllString(running, "")
		if len(found[0]) > 0 && got != want && !strings.Contains(running, "\uFFFD") {
			t.Errorf("%q with %q leaves %q unsealed, want %q", arg, running, got, want)
		}
	})
}
