package export

import (
	"io"
	"strings"
	"testing"

	"orch/agent/storage/restic"
	"orch/scripts/testkit/testutil"
)

func TestExpiredExportsAreDeletedFromTheRepository(t *testing.T) {
	repository := restic.Repository{Location: restic.Location{Address: testutil.ResticRepository(t, t.TempDir())}, Password: testutil.ResticPassword, StateDir: t.TempDir()}
	store := func(file string, days int, tags ...string) string {
		id, err := repository.StoreStream(t.Context(), file, oldCluster, restic.Stream{At: noon.AddDate(0, 0, -days), Tags: tags}, func(w io.Writer) error {
			_, err := io.WriteString(w, `{"cluster": "`+oldCluster+`"}`)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	store(exportFile, 50, "index=9", "attachment="+store(attachmentFile, 50))
	needed := store(attachmentFile, 40)
	newest := store(exportFile, 40, "index=10", "attachment="+needed)
	if err := deleteExpired(t.Context(), repository, oldCluster, noon); err != nil {
		t.Fatal(err)
	}
	inventory, err := listAll(t.Context(), repository)
	if s := inventory.Streams; err != nil || len(s) != 2 || !strings.Contains(s[0].ID+s[1].ID, needed) {
		t.Fatalf("streams = %+v, %v; want the newest export and its attachment", s, err)
	}
	if e, err := readExport(t.Context(), repository, newest); err != nil || e.Cluster != oldCluster {
		t.Errorf("export = %+v, %v; want it readable after the prune", e, err)
	}
}
