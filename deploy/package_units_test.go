package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// A unit is named in up to five places. If one is missed, only an upgraded or uninstalled machine
// may show it.
func TestEveryUnitIsPackaged(t *testing.T) {
	expect := func(file, linePrefix, unit string) {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`(?m)^\s*` + linePrefix + `.*\b` + regexp.QuoteMeta(unit)).Match(text) {
			t.Errorf("%s has no line %q that names %s", file, linePrefix, unit)
		}
	}
	files, err := filepath.Glob("package/*")
	if len(files) == 0 {
		t.Fatalf("found no units: %v", err)
	}
	for _, file := range files {
		unit := filepath.Base(file)
		if ext := filepath.Ext(unit); ext == ".sh" || ext == ".yaml" || ext == ".conf" {
			continue
		}
		expect("../scripts/install", "", unit)
		expect("package/nfpm.yaml", "- {src:", unit)
		if helper, ok := strings.CutSuffix(unit, "@.service"); ok {
			expect("package/orchd.service", "Wants=", helper+".socket")
			expect("package/postinstall.sh", "systemctl start", helper+".socket")
			expect("package/preremove.sh", "systemctl stop", helper+".socket")
			expect("package/preremove.sh", "systemctl stop", helper+"@*.service")
		}
	}
}

// needrestart evaluates its configuration as Perl, and matches each unit against override_rc.
func TestNeedrestartSkipsOrchd(t *testing.T) {
	if _, err := exec.LookPath("perl"); err != nil {
		testutil.Missing(t, "needs perl")
	}
	const script = `%nrconf = (override_rc => {qr(^docker) => 0}); do "./package/needrestart.conf"; die $@ if $@;
		for $unit (@ARGV) { print $unit unless grep { $unit =~ $_ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}} }`
	out, err := exec.CommandContext(t.Context(), "perl", "-e", script,
		"orchd.service", "orchd-restore@1.service", "orchd-watchdog@1.service", "docker.service", "cron.service").CombinedOutput()
	if err != nil || string(out) != "cron.service" {
		t.Errorf("restarted units = %q, %v; want only cron.service", out, err)
	}
	if text, _ := os.ReadFile("package/nfpm.yaml"); !strings.Contains(string(text), "package/needrestart.conf, dst: /etc/needrestart/conf.d/") {
		t.Error("the package does not install needrestart.conf")
	}
}
