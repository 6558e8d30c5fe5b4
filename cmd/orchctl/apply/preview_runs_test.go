package apply_test

import (
	"regexp"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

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
		"no volume":  {`db: {image: store}, ` + seed, "db-data:/ITS/DATA/DIRECTORY"},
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
