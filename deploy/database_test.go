package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestDatabaseScript runs the database script against Debian's PostgreSQL, with its own network,
// processes, /etc and data directories. Only systemctl, apt-get and orchctl are faked.
func TestDatabaseScript(t *testing.T) {
	testutil.SlowTier(t)
	servers, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(servers) == 0 || os.Getuid() != 0 {
		testutil.Missing(t, "requires root and a PostgreSQL server (apt-get install postgresql)")
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "testdata/machine.sh", t.TempDir())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}
