package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestInterruptedSetAsideIsFinishedOnce(t *testing.T) {
	for moved := 1; moved <= len(clusterFiles); moved++ {
		d, err := Open(filepath.Join(t.TempDir(), "data"))
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()

		to, err := d.createSetAside("c")
		for _, name := range clusterFiles {
			err = errors.Join(err, os.WriteFile(filepath.Join(d.Path, name), nil, 0o600))
		}
		err = errors.Join(err, os.WriteFile(filepath.Join(to, incompleteFile), nil, 0o600),
			d.moveAside(to, clusterFiles[:moved]), d.FinishSetAside())
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range clusterFiles {
			if isMissing(to, name) || !isMissing(d.Path, name) {
				t.Errorf("interrupted after %d files: %s was not set aside", moved, name)
			}
		}

		// A join that is interrupted later must keep its new key.
		if err := errors.Join(d.writeFile(keyFile, nil), d.FinishSetAside()); err != nil || isMissing(d.Path, keyFile) {
			t.Errorf("interrupted after %d files: the next start took the new key; error = %v", moved, err)
		}
	}
}
