package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// runWithPrograms runs a script with programs, given as shell code, in place of the installed ones.
func runWithPrograms(t *testing.T, programs map[string]string, script string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	for name, code := range programs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+code+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{script}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestOldPatroniIsRefused(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		testutil.Missing(t, "requires dpkg, as in the image")
	}
	for version, accepted := range map[string]bool{"3.0.2": false, "4.0.6": false, "4.0.7": true, "4.0.10": true, "4.1.0": true} {
		out, err := runWithPrograms(t, map[string]string{"python3": "echo " + version}, "../cmd/orchctl/postgres/image/member", "check-patroni")
		if (err == nil) != accepted || !accepted && !strings.Contains(out, "has Patroni "+version) {
			t.Errorf("Patroni %s: %v %s, want accepted = %t", version, err, out, accepted)
		}
	}
}

// loadWithoutServer runs the function fill of the program databases on a dump with one table, and prints who loads
// it. The arguments are the program, the owner of the table, and the role that is confined.
const loadWithoutServer = `
import sys, unittest.mock
program, table_owner, confined = sys.argv[1:]
sys.modules['psycopg2'] = unittest.mock.MagicMock()
code = {'__name__': 'databases'}
exec(open(program).read(), code)

def sql(statement, *values, database=None):
    return [1] if 'orch_confined' not in statement or values == (confined,) else []

def pg_restore(parts, ids, *options, database='', user='postgres'):
    if database:
        print('loaded by', user)
    return f'1; 1259 16400 TABLE public t {table_owner}' if '--list' in options else ''

code.update(sql=sql, pg_restore=pg_restore)
load_as = 'shop' if table_owner == 'shop' else 'postgres'
try:
    code['fill']('orch_loading', dict(name='shop', owner='shop', load_as=load_as, locale=''), [])
except code['Refused'] as refusal:
    print(refusal)
`

func TestSuperuserLoadsNoDumpOfAConfinedRole(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		testutil.Missing(t, "requires python3, as in the image")
	}
	for _, c := range []struct{ tableOwner, confined, want string }{
		{"shop", "shop", "loaded by shop"},
		{"reports", "shop", `-c 'REVOKE orch_confined FROM "shop"'`},
		{"reports", "blog", "loaded by postgres"},
	} {
		out, err := exec.CommandContext(t.Context(), "python3", "-c", loadWithoutServer,
			"../cmd/orchctl/postgres/image/databases", c.tableOwner, c.confined).CombinedOutput()
		if err != nil || !strings.HasSuffix(string(out), c.want+"\n") || strings.Count(string(out), "\n") != 1 {
			t.Errorf("%+v: output = %q, error = %v, want one line that ends with %q", c, out, err, c.want)
		}
	}
}
