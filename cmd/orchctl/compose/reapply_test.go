package compose

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMigrationDirectoriesAreSentWithEachApply(t *testing.T) {
	for _, mount := range []string{"./sql:/sql", "./sql:/flyway/sql", "./sql:/db/migration", "./sql:/liquibase/changelog"} {
		p, err := readBinds(t, "m: {image: x, volumes: ['"+mount+"']}", localFiles{"sql/1.sql": "select 1;"}, Cluster{})
		if got := describeBinds(p); err != nil || !strings.HasPrefix(got, "m bundle /") {
			t.Errorf("%s = %s, %v; want a copy", mount, got, err)
		}
	}
}

func TestReadOnlyMountOfAnExistingVolumeNeedsAChoice(t *testing.T) {
	files := localFiles{"steps/1.sh": "true"}
	first, err := readBinds(t, "m: {image: x, volumes: ['./steps:/steps']}", files, Cluster{})
	if err != nil || len(first.Specs[0].Volumes) != 1 {
		t.Fatalf("mounts = %s, %v; want a volume", describeBinds(first), err)
	}
	_, err = readBinds(t, "m: {image: x, volumes: ['./steps:/steps:ro']}", files, runningCluster(first, appspec.ComposeLevel))
	if err == nil || !strings.Contains(err.Error(), "':ro' does not send its local files") {
		t.Errorf("error = %v, want a refusal", err)
	}
}

func TestCodeInAVolumeIsNotedAtEachApply(t *testing.T) {
	const service = "web: {image: x, volumes: [{type: bind, source: ., target: /code, x-orch: {as: volume}}]}"
	files := localFiles{"manage.py": "pass"}
	first, err := readBinds(t, service, files, Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	second, err := readBinds(t, service, files, runningCluster(first, appspec.ComposeLevel))
	if err != nil {
		t.Fatal(err)
	}
	wantNotes(t, second, "changes to the code in it are not sent")
}

func TestExtensionVariablesFromEnvFileAreSealed(t *testing.T) {
	const service = "web: {image: x, x-orch: {env: {A: '${FROM_FILE}', B: plain}}}"
	p, err := readBinds(t, service, localFiles{".env": "FROM_FILE=zebra\n"}, Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	if s := p.Specs[0]; s.SecretEnv["A"] != "zebra" || len(s.Env) != 1 || s.Env["B"] != "plain" {
		t.Errorf("env = %v, secret_env = %v; want only A sealed", s.Env, s.SecretEnv)
	}
}

// Such files were accepted when the start deadline was a minute.
func TestHealthyWithinShortensTheStartDeadline(t *testing.T) {
	for within, want := range map[string]time.Duration{"5m": 5 * time.Minute, "30m": minStartTimeout} {
		p := mustConvertServices(t, Cluster{}, "web: {image: x, x-orch: {rollout: {healthy_within: "+within+"}}}")
		if got := time.Duration(p.Specs[0].Health.StartTimeout); got != want {
			t.Errorf("start_timeout with healthy_within: %s = %s, want %s", within, got, want)
		}
	}
}

func TestMarksAreSentOnlyToAClusterThatRecordsThem(t *testing.T) {
	for level, want := range map[int]appspec.SpecMarks{
		fsm.DeploymentLevel - 1: {},
		fsm.DeploymentLevel:     {Compose: true, GuessedCheck: true},
	} {
		if got := mustConvertServices(t, Cluster{Level: level}, "web: {image: x}").Specs[0].Source.Marks; got != want {
			t.Errorf("marks at level %d = %+v, want %+v", level, got, want)
		}
	}
}

func TestExplanationsAreNoWarnings(t *testing.T) {
	p := mustConvertServices(t, Cluster{}, "web: {image: x, cpu_shares: 2, logging: {driver: syslog}}")
	if len(p.Notes) != 2 || len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "cpu_shares") {
		t.Errorf("notes = %q, warnings = %q; want two notes, and a warning of cpu_shares", p.Notes, p.Warnings)
	}
}
