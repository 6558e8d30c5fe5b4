package webconfig

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// askNginx runs in a network namespace. It sends requests from the gateway, with the X-Forwarded-For of each argument.
const askNginx = `set -e
ip link set lo up
ip address add 172.17.0.1/32 dev lo
nginx -p "$PWD" -c nginx.conf -e stderr -g 'pid nginx.pid; daemon off; master_process off;' &
trap "kill $!" EXIT
for forwarded; do
	curl -s --noproxy '*' --retry 30 --retry-connrefused --retry-delay 1 -o /dev/null -w '%{http_code} ' \
		--interface 172.17.0.1 -H "X-Forwarded-For: $forwarded" http://127.0.0.1/admin
done`

func TestFixWorksInNginx(t *testing.T) {
	testutil.SlowTier(t)
	if _, err := exec.LookPath("nginx"); err != nil || os.Geteuid() != 0 {
		testutil.Missing(t, "needs nginx and root: run 'sudo .ci/install'")
	}

	rule, _ := find(t, Container{}, files{nginxSite: adminSite})
	fix := strings.Join(rule.Fix, "\n")

	// A stranger, a stranger with a forged entry behind a load balancer, and a client in the range.
	visitors := []string{"198.51.100.7", "172.20.0.5, 198.51.100.7, 10.0.0.3", "172.20.0.5"}
	for name, c := range map[string]struct{ site, want string }{
		"without the fix":     {adminSite, "200 200 200 "},
		"in the http block":   {fix + adminSite, "403 403 200 "},
		"in the server block": {strings.Replace(adminSite, "{", "{"+fix, 1), "403 403 200 "},
	} {
		dir := t.TempDir()
		config := "events {} http { access_log off; root .; " + c.site + " }"
		for file, content := range (files{"nginx.conf": config, "admin": "secret"}) {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		args := append([]string{"--net", "sh", "-c", askNginx, "sh"}, visitors...)
		cmd := exec.CommandContext(t.Context(), "unshare", args...)
		var log strings.Builder
		cmd.Dir, cmd.Stderr = dir, &log
		if out, err := cmd.Output(); err != nil || string(out) != c.want {
			t.Errorf("%s: statuses = %q (%v), want %q\n%s", name, out, err, c.want, &log)
		}
	}
}
