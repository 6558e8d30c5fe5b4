package restic

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// breakFirstRun makes the first run of one restic command find the repository as during a prune: the shell
// command before runs just before it, and after runs before the next one.
func breakFirstRun(t *testing.T, command, before, after string) {
	t.Helper()
	installed, err := exec.LookPath(program)
	must(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf(`#!/bin/sh
if [ "$1" = %s ]; then
	if mkdir "$0.first" 2>/dev/null; then (cd "$RESTIC_REPOSITORY" && %s) || exit
	elif mkdir "$0.second" 2>/dev/null; then (cd "$RESTIC_REPOSITORY" && %s) || exit
	fi
fi
exec '%s' "$@"
`, command, before, after, installed)
	must(t, os.WriteFile(filepath.Join(dir, program), []byte(script), 0o700))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Cleanup(func() {
		if !exists(filepath.Join(dir, program+".first")) {
			t.Errorf("restic %s has not run", command)
		}
	})
}

func TestReadingSurvivesFilesThatAPruneDeletes(t *testing.T) {
	// Like a file that has just been deleted, a dangling link is listed but cannot be opened.
	name := strings.Repeat("ab", 32)
	for _, c := range []struct{ name, command, before, after string }{
		{"a snapshot during the list", "snapshots", "ln -s gone snapshots/" + name, "rm snapshots/" + name},
		{"an index during the check", "ls", "ln -s gone index/" + name, "rm index/" + name},
		{"a pack during the restore", "restore", "mv data moved", "mv moved data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, volume := newRepository(t), newVolume(t)
			stored := backUp(t, r, volume, sample)
			breakFirstRun(t, c.command, c.before, c.after)
			if list, err := r.List(t.Context(), "db"); err != nil || len(list) != 1 {
				t.Fatalf("List = %+v, %v; want one backup", list, err)
			}
			expectRestore(t, r, stored, volume)
		})
	}
}

func TestRestoreFailsIfAFileStaysMissing(t *testing.T) {
	t.Parallel()
	r, dir := newRepository(t), filepath.Join(t.TempDir(), "new")
	stored := backUp(t, r, newVolume(t), sample)
	must(t, os.RemoveAll(filepath.Join(r.Location.Address, "data")))
	if err := r.Restore(t.Context(), stored, dir, 0); !errors.Is(err, errMissingFile) || exists(dir) {
		t.Errorf("Restore = %v, want errMissingFile and no directory", err)
	}
}

func TestExportPathsSurvivesAPrune(t *testing.T) {
	r := newRepository(t)
	stored := backUp(t, r, newVolume(t), sample)
	var want, got strings.Builder
	must(t, r.ExportPaths(t.Context(), &want, stored, []string{"."}))
	breakFirstRun(t, "dump", "mv data moved", "mv moved data")
	must(t, r.ExportPaths(t.Context(), &got, stored, []string{"."}))
	if got.String() != want.String() {
		t.Errorf("the archive of %d bytes differs from the undisturbed one of %d", got.Len(), want.Len())
	}
}

func TestResumedOutputIsNeverAMixture(t *testing.T) {
	for last, want := range map[string]string{"abcdef": "abcdef", "abXdef": "abcd"} {
		attempts := []string{"abcd", "ab", last}
		var got strings.Builder
		err := resumeIfFileMissing(&got, func(w io.Writer) error {
			_, err := io.WriteString(w, attempts[0])
			if attempts = attempts[1:]; len(attempts) > 0 {
				return errMissingFile
			}
			return err
		})
		if got.String() != want || (err == nil) != (last == want) {
			t.Errorf("with %s: output = %s, %v; want %s", last, &got, err, want)
		}
	}
}
