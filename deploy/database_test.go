package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

func TestDatabaseSetupNeedsAPlaceForBackups(t *testing.T) {
	if _, err := os.Stat("/etc/orch/database"); err == nil {
		testutil.NotApplicable(t, "this machine has the settings of a real database")
	}
	const installing = "installing the server"
	node := map[string]string{
		"id": "echo 0", "orchctl": `echo '"addr": "10.9.9.1"'`, "ip": "echo lo",
		"pg_lsclusters": "true", "apt-get": "echo " + installing + "; exit 1",
	}

	out, err := runWithPrograms(t, node, "database")
	if err == nil || !strings.Contains(out, "expected --save-to") || strings.Contains(out, installing) {
		t.Errorf("without --save-to: output = %q, error = %v, want a refusal before any change", out, err)
	}

	out, err = runWithPrograms(t, node, "database", "--save-to", t.TempDir())
	if !strings.Contains(out, installing) {
		t.Errorf("with --save-to: output = %q, error = %v, want the setup to begin", out, err)
	}
}
