package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanSaysWhichBackupsAreLost(t *testing.T) {
	const many, one = "backup: {keep: 50}", "backup: {keep: 1}"
	for name, c := range map[string]struct {
		before, after [2]string
		want          string
	}{
		"lower keep":          {[2]string{"-", many}, [2]string{"-", one}, "keep of volume data goes from 50 to 1"},
		"lower keep in both":  {[2]string{many, many}, [2]string{one, one}, "keep of volume data goes from 50 to 1"},
		"removed from both":   {[2]string{many, many}, [2]string{"", ""}, "backups of volume data end, and its standby copy is deleted"},
		"its service is gone": {[2]string{"", many}, [2]string{"", "-"}, "backups of volume data end, and its standby copy is deleted"},
		"removed from one":    {[2]string{many, many}, [2]string{"", many}, ""},
		"moved to the other":  {[2]string{many, ""}, [2]string{"", many}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.NewVolumeCluster(t)
			clitest.WriteShop(t, c.before[0], c.before[1])
			clitest.MustRun(t, "apply", "-f", "shop.yaml")
			clitest.WriteShop(t, c.after[0], c.after[1])
			out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--prune", "--dry-run")
			if clitest.WantText(t, out, c.want); strings.Count(out, "warning:") != min(len(c.want), 1) || c.want == "" && strings.Contains(out, "no longer made") {
				t.Errorf("plan:\n%s\nwant only the warning %q", out, c.want)
			}
		})
	}
}

func TestDefaultBackupCoversTheVolumesOfAnImage(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	for _, keep := range []appspec.Retention{"", "14", "7", ""} {
		file := "name: blog\nservices: {db: {image: data}}\n"
		if keep != "" {
			file += "x-orch: {backup: {keep: " + string(keep) + "}}\n"
		}
		clitest.WriteTestFile(t, "blog.yaml", file)
		clitest.MustRun(t, "apply", "--yes", "-f", "blog.yaml")
		clitest.WantNoChange(t, l, "blog.yaml")
		clitest.WantServices(t, l, "blog/db:"+dataVolume)
		if _, v, ok := l.View().BackupOwner(dataVolume); ok != (keep != "") || ok && v.Backup.Keep != keep {
			t.Errorf("volume = %+v, want keep %q", v, keep)
		}
	}
}

func TestPlanDescribesACommonBackupOnce(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	const file = `name: shop
services:
  web: {image: x, volumes: ['data:/data', 'media:/media']}
  cron: {image: x, volumes: ['data:/data']}
volumes: {data: , media: }
`
	clitest.WriteTestFile(t, "compose.yaml", file)
	clitest.MustRun(t, "apply")
	c.Start("web", 1, "n1")

	clitest.WriteTestFile(t, "compose.yaml", file+"x-orch: {backup: {}}")
	out := clitest.MustRun(t, "apply", "--dry-run")
	for text, want := range map[string]int{"backup: data, media:": 1, "copied every": 1, "volume:": 0, "CONTAINER": 0} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q occurs %d times, want %d:\n%s", text, got, want, out)
		}
	}
	clitest.WantOutput(t, "apply --dry-run --verbose", "volume: media at /media")
}

func TestPlanShowsStopFirstOfStatefulImages(t *testing.T) {
	clitest.ServeImageVolumes(t, fsm.NewestLevel)
	for keys, want := range map[string]bool{
		"image: 'redis:7'": true,
		"image: 'redis:7', x-orch: {rollout: {order: start-first}}": false,
		"image: unknown": false,
	} {
		clitest.WriteTestFile(t, "compose.yaml", "services: {queue: {"+keys+"}}\n")
		if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "replaced stop-first") != want {
			t.Errorf("%s: want stop-first in the plan: %t\n%s", keys, want, out)
		}
	}
}

// Hosts appear in a plan that changes them, in the services table once a service has some, and in
// the error for a host that another service owns.
func TestHostsAreShown(t *testing.T) {
	l := clitest.ServeActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: 6, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	wantShown := func(out string, texts ...string) {
		t.Helper()
		for _, w := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), w) {
				t.Errorf("no %q in\n%s", w, out)
			}
		}
	}
	clitest.WriteTestFile(t, "sites.yaml", "name: acts\nimage: acts:1\nhosts: [Bücher.example., '*.bücher.example']\n")
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\nimage: blog:1\n")
	out := clitest.MustRun(t, "apply", "-f", "sites.yaml", "--yes")
	wantShown(out, `hosts: (any host) -> xn--bcher-kva.example, *.xn--bcher-kva.example`, "keeping 1 container")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	wantShown(clitest.MustRun(t, "apply", "-f", "sites.yaml"), "service acts: nothing changes (revision 2)")
	wantShown(clitest.MustRun(t, "status"), "acts:1 xn--bcher-kva.example,*.xn--bcher-kva.example ", "blog:1 * ")
	wantShown(clitest.MustRun(t, "events"), "revision 2: acts:1; serves xn--bcher-kva.example, *.xn--bcher-kva.example")

	clitest.WriteTestFile(t, "second.yaml", "name: shop\nimage: shop:1\nhosts: [shop.example, BÜCHER.example]\n")
	if _, err := clitest.Run(t, "apply", "-f", "second.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "xn--bcher-kva.example/ belongs to service acts; give shop its own routes or hosts") {
		t.Errorf("a second owner: %v", err)
	}
	clitest.WriteTestFile(t, "moved.yaml",
		"name: acts\nimage: acts:1\nhosts: [acts.example]\n---\nname: shop\nimage: shop:1\nhosts: [bücher.example]\n")
	if _, err := clitest.Run(t, "apply", "-f", "moved.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "apply that service on its own first") {
		t.Errorf("a name that moves within a file: %v", err)
	}
	clitest.WriteTestFile(t, "many.yaml", "name: acts\nimage: acts:1\nhosts: [a.example, b.example, c.example]\n")
	clitest.MustRun(t, "apply", "-f", "many.yaml", "--yes")
	wantShown(clitest.MustRun(t, "status"), "a.example,b.example,+1")
	wantShown(clitest.MustRun(t, "history", "acts", "-o", "json"), `"key": "hosts"`)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "cache.yaml", "name: cache\nimage: cache:1\nprivate: true\n")
	clitest.MustRun(t, "apply", "-f", "cache.yaml")
	wantShown(clitest.MustRun(t, "status"), "cache:1 cache:8000 ")
}

func writeBeat(t *testing.T, keys string) {
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices:\n  beat: {image: plain, "+keys+"}\n")
}

// serveStoredBeat returns an upgraded cluster with a service from before the upgrade, which has never listened.
func serveStoredBeat(t *testing.T, keys string) *clitest.FakeLeader {
	l := clitest.ServeImageVolumes(t, fsm.ExplicitSettingsLevel-1)
	writeBeat(t, keys)
	clitest.MustRun(t, "apply")
	clitest.SetLevelTo(t, l, fsm.ExplicitSettingsLevel)

	node := l.View().Nodes[0].ID
	clitest.Propose(t, l, fsm.Place{Service: "beat", Number: 1, Node: node, Port: 8000})
	row, _ := l.View().Container("beat", 1)
	clitest.Propose(t, l, fsm.ReportListening{Node: node, Service: "beat", Number: 1, Created: row.Created,
		Listening: fsm.ListeningNever})
	return l
}

func wantBeat(t *testing.T, l *clitest.FakeLeader, isWorker bool, revision uint64) {
	t.Helper()
	sv, _ := l.View().Service("beat")
	if r := sv.Newest(); sv.IsWorker() != isWorker || r.Number != revision || r.Build != 1 {
		t.Errorf("worker = %t at revision %d of build %d, want %t at revision %d of build 1",
			sv.IsWorker(), r.Number, r.Build, isWorker, revision)
	}
}

func TestUnchangedApplyMakesAStoredServiceAWorker(t *testing.T) {
	l := serveStoredBeat(t, "command: [beat]")

	clitest.WantOutput(t, "apply --dry-run", "nothing changes", "it is a worker")
	wantBeat(t, l, false, 1)

	clitest.MustRun(t, "apply")
	wantBeat(t, l, true, 1)
	clitest.WantOutput(t, "describe beat", "worker:", "start-first")

	if out := clitest.MustRun(t, "apply"); strings.Contains(out, "worker") {
		t.Errorf("a repeated apply has a note:\n%s", out)
	}
}

func TestPlanOfAWorkerHasNoStandInAndNoPause(t *testing.T) {
	serveStoredBeat(t, "command: [beat]")
	writeBeat(t, "command: [beat, --new]")

	out := clitest.MustRun(t, "apply", "--dry-run", "--verbose")
	clitest.WantText(t, out, "it is a worker", "stopped first", "x-orch: {rollout: {order: start-first}}")
	if strings.Contains(out, "starts first") || strings.Contains(out, "requests wait") {
		t.Errorf("the plan has a stand-in or a pause:\n%s", out)
	}
}

func TestStartFirstKeepsAServiceFromBeingAWorker(t *testing.T) {
	for _, keys := range []string{
		"deploy: {update_config: {order: start-first}}",
		"x-orch: {rollout: {order: start-first}}",
	} {
		l := serveStoredBeat(t, keys)
		wantBeat(t, l, false, 1)

		clitest.MustRun(t, "apply", "--yes")
		wantBeat(t, l, false, 2)
		clitest.WantOutput(t, "get beat", "order: start-first")

		writeBeat(t, "")
		clitest.MustRun(t, "apply", "--yes")
		wantBeat(t, l, true, 3)
	}
}

func TestLongerGracePeriodReplacesNoContainer(t *testing.T) {
	l := serveStoredBeat(t, "")
	writeBeat(t, "stop_grace_period: 1m")

	clitest.WantOutput(t, "apply --yes", "keeping 1 container", "when Docker shuts down", "orchctl restart beat")
	wantBeat(t, l, true, 2)
}
