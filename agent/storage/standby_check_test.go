package storage

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/storage/volumedir"
	"orch/fsm"
)

func TestDamageEndsAnExportBeforeTheUpgradeIsFinished(t *testing.T) {
	nv := &Volumes{
		Store: volumedir.Store{Dir: t.TempDir(), Node: "n1"},
		views: &cluster.Views{Store: fsm.NewStore()},
		log:   slog.New(slog.DiscardHandler),
	}
	slot, err := nv.Store.WriteStandby("c1", "db", fsm.StandbyRun{ID: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer slot.Release()
	if _, err := checkedCopy(slot).StoreStream(strings.NewReader("good"), "photo", 0, func(int64) {}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(slot.Dir()+"/photo", []byte("rot"), 0); err != nil {
		t.Fatal(err)
	}
	err = nv.exportChecked(t.Context(), heldStandby{StandbySlot: slot, key: "db"}, forRestore, nil, io.Discard)
	if err == nil || errors.Is(err, api.ErrDamagedCopy) || !strings.Contains(err.Error(), "photo") {
		t.Errorf("export: %v, want an error that names the file and lets no restore go on", err)
	}
}

func TestStatusAdvisesNoBackupOfAVolumeWithoutAService(t *testing.T) {
	v := &fsm.State{Backups: []fsm.BackupRecord{{Key: "db", Damage: [2]fsm.SlotDamage{{Index: 9, Reason: "rot"}}}}}
	if got := impairedStandbys(v); len(got) != 1 || strings.Contains(got[0].Meaning, "volume backup") {
		t.Errorf("impairments = %+v, want one that does not advise 'volume backup'", got)
	}
}
