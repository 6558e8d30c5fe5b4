package runner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCertificateFilesChangeTogetherOrNotAtAll(t *testing.T) {
	dir := certificateDir(filepath.Join(t.TempDir(), "certificate-0"))
	expect := func(id string) {
		t.Helper()
		for _, name := range []string{chainFile, keyFile} {
			content, err := os.ReadFile(dir.path(name))
			if string(content) != id+name || dir.installedID() != id {
				t.Errorf("%s = %q, %v, with ID %q, want version %s", name, content, err, dir.installedID(), id)
			}
			if info, err := os.Stat(dir.path(name)); err != nil || info.Mode().Perm() != 0o400 {
				t.Errorf("%s: %v, %v, want mode 0400", name, info, err)
			}
		}
	}
	install := func(id string, assign func([]OwnedFile) error) error {
		return dir.install(id, []byte(id+chainFile), []byte(id+keyFile), assign)
	}

	if err := errors.Join(install("a", func([]OwnedFile) error { return nil }), dir.markLoaded()); err != nil {
		t.Fatal(err)
	}
	if err := install("b", func([]OwnedFile) error { return errors.New("no helper") }); err == nil {
		t.Error("files without their owner were installed")
	}
	expect("a")

	if err := install("c", func([]OwnedFile) error { expect("a"); return nil }); err != nil {
		t.Fatal(err)
	}
	if err := dir.removeOldVersions(); err != nil {
		t.Fatal(err)
	}
	expect("c")

	if keys, _ := filepath.Glob(dir.path("..*-*/" + keyFile)); len(keys) != 1 || dir.loadedID() != "a" {
		t.Errorf("keys = %q, loaded = %q, want only the new key, which is not loaded yet", keys, dir.loadedID())
	}
}

func TestReloadSignalExplainsNoLaterExit(t *testing.T) {
	for kills, want := range map[int]exitCause{1: causeItself, 2: causeSignaled} {
		var w exitWitness
		now := time.Now()
		w.record(Event{ID: "c", Kind: "start"}, now)
		w.expectReload("c", 1)
		for range kills {
			w.record(Event{ID: "c", Kind: "kill"}, now)
		}
		w.record(Event{ID: "c", Kind: "die"}, now)

		if got := w.causes([]Container{{ID: "c", State: stateExited}}, now)["c"]; got != want {
			t.Errorf("cause after one reload and %d signals in all = %d, want %d", kills, got, want)
		}
	}
}
