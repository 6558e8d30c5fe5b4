package snapshot_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestSnapshotRestoreKeepsBackups(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteShop(t, "-", "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	clitest.WriteShop(t, "-", "read_only: true, backup: {keep: 50}, if_lost: restore")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes")
	clitest.WantText(t, clitest.WarningsOf(t, "snapshot restore --yes old.snap"), "volume data keeps its current backup settings")
	if _, v, ok := c.View().BackupOwner("data"); !ok || v.Backup.Keep != "50" || v.IfLost != appspec.IfLostRestore || v.ReadOnly {
		t.Errorf("volume = %+v, want that of the snapshot with the current backup", v)
	}
	clitest.WantOutput(t, "snapshot restore --yes old.snap", "0 services restored")
}

func TestSnapshotRestoreBelowLevel18SaysThatBackupsEnd(t *testing.T) {
	clitest.SetLevelTo(t, clitest.ServeFakeLeader(t), fsm.ProjectLevel-1)
	clitest.WriteShop(t, "-", "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	clitest.WriteShop(t, "-", "backup: {}")
	clitest.WantOutput(t, "apply -f shop.yaml --yes", "a rollback undoes this")
	clitest.WantText(t, clitest.WarningsOf(t, "snapshot restore --yes old.snap"), "backups of volume data end, and its standby copy is deleted")
}
