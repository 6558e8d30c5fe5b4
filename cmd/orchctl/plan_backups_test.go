package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
)

// writeShop writes shop.yaml with the services app and db, which share a volume. Each gets further
// keys for it, or is left out if they are "-".
func writeShop(t *testing.T, app, db string) {
	t.Helper()
	var specs []string
	for _, s := range [][2]string{{"app", app}, {"db", db}} {
		if s[1] != "-" {
			specs = append(specs, fmt.Sprintf("{name: %s, project: shop, image: img:1, private: true, volumes: [{name: data, target: /d, scope: cluster, %s}]}\n", s[0], s[1]))
		}
	}
	writeTestFile(t, "shop.yaml", strings.Join(specs, "---\n"))
}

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
			newVolumeCluster(t)
			writeShop(t, c.before[0], c.before[1])
			mustRun(t, "apply", "-f", "shop.yaml")
			writeShop(t, c.after[0], c.after[1])
			out := mustRun(t, "apply", "-f", "shop.yaml", "--prune", "--dry-run")
			if wantText(t, out, c.want); strings.Count(out, "warning:") != min(len(c.want), 1) || c.want == "" && strings.Contains(out, "no longer made") {
				t.Errorf("plan:\n%s\nwant only the warning %q", out, c.want)
			}
		})
	}
}

// warningsOf runs a command and returns its standard error.
func warningsOf(t *testing.T, line string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	if err := run(t.Context(), strings.Fields(line), &stdout, &stderr); err != nil {
		t.Fatalf("orchctl %s: %v", line, err)
	}
	return stderr.String()
}

func TestRemovingAServiceSaysThatBackupsEnd(t *testing.T) {
	newVolumeCluster(t)
	writeShop(t, "backup: {}", "backup: {}")
	mustRun(t, "apply", "-f", "shop.yaml")
	if got := warningsOf(t, "service rm app"); got != "" {
		t.Errorf("warnings = %q, want none while db has the backup", got)
	}
	wantText(t, warningsOf(t, "service rm db"), "backups of volume data end, and its standby copy is kept")
}

func TestSnapshotRestoreKeepsBackups(t *testing.T) {
	c := newVolumeCluster(t)
	writeShop(t, "-", "")
	mustRun(t, "apply", "-f", "shop.yaml")
	mustRun(t, "snapshot", "save", "old.snap")
	writeShop(t, "-", "read_only: true, backup: {keep: 50}, if_lost: restore")
	mustRun(t, "apply", "-f", "shop.yaml", "--yes")
	wantText(t, warningsOf(t, "snapshot restore --yes old.snap"), "volume data keeps its current backup settings")
	if _, v, ok := c.View().BackupOwner("data"); !ok || v.Backup.Keep != "50" || v.IfLost != fsm.IfLostRestore || v.ReadOnly {
		t.Errorf("volume = %+v, want that of the snapshot with the current backup", v)
	}
	wantOutput(t, "snapshot restore --yes old.snap", "0 services restored")
}

func TestSnapshotRestoreBelowLevel18SaysThatBackupsEnd(t *testing.T) {
	setLevelTo(t, serveFakeLeader(t), fsm.ProjectLevel-1)
	writeShop(t, "-", "")
	mustRun(t, "apply", "-f", "shop.yaml")
	mustRun(t, "snapshot", "save", "old.snap")
	writeShop(t, "-", "backup: {}")
	wantOutput(t, "apply -f shop.yaml --yes", "a rollback undoes this")
	wantText(t, warningsOf(t, "snapshot restore --yes old.snap"), "backups of volume data end, and its standby copy is deleted")
}

func TestDefaultBackupCoversTheVolumesOfAnImage(t *testing.T) {
	l := serveImageVolumes(t, fsm.NewestLevel)
	for _, keep := range []fsm.Retention{"", "14", "7", ""} {
		file := "name: blog\nservices: {db: {image: data}}\n"
		if keep != "" {
			file += "x-orch: {backup: {keep: " + string(keep) + "}}\n"
		}
		writeTestFile(t, "blog.yaml", file)
		mustRun(t, "apply", "--yes", "-f", "blog.yaml")
		wantNoChange(t, l, "blog.yaml")
		wantServices(t, l, "blog/db:"+dataVolume)
		if _, v, ok := l.View().BackupOwner(dataVolume); ok != (keep != "") || ok && v.Backup.Keep != keep {
			t.Errorf("volume = %+v, want keep %q", v, keep)
		}
	}
}
