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
