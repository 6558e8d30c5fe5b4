package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
)

const oldVersion = "0.20261231.235959+79387f95"

func newStoppedMember(t *testing.T, n int, installed string) *machine {
	return newMachine(t, n, `identity={"cluster_id":"ours"}`+"\nstopped=yes\ninstalled="+installed)
}

func TestPlanRefusesARunningOldRelease(t *testing.T) {
	for version, refused := range map[string]bool{
		oldVersion: true, "79387f95": true, "5c3e340-dirty": true, "1.0.0~rc1+20270104.gabc": true, "v0.9.0": true,
		"dev": true, "1.0.0": false, "1.0.0+20270105.172940.g1ff102ed.dirty": false, "1.0.1": false, "1.1.0~rc1": false,
		"v2.0.0": false, "10.0.0": false,
	} {
		for _, m := range []*machine{newMember(t, 1, "1.0.0", "1.0.0"), newMachine(t, 1, "")} {
			m.processVersion = version
			makePlan([]*machine{m}, testRelease, Config{})

			problems := strings.Join(m.problems, "\n")
			if (problems != "") != refused || strings.Contains(problems, "orchd "+version+" is running") != refused {
				t.Errorf("%s: problems = %q, want a refusal: %t", version, problems, refused)
			}
		}
	}
}

func TestPlanStartsStoppedMembers(t *testing.T) {
	atLevel := func(level int) *machine {
		m := newMember(t, 1, "2.0.0", "2.0.0")
		m.status.Upgrade.Level = level
		return m
	}

	for name, c := range map[string]struct {
		machines []*machine
		firstNew int // the index of the first machine to start
		problem  string
	}{
		"all old":       {[]*machine{newStoppedMember(t, 1, oldVersion), newStoppedMember(t, 2, oldVersion)}, 0, ""},
		"interrupted":   {[]*machine{newStoppedMember(t, 1, "2"), newStoppedMember(t, 2, "1.0.0")}, 0, ""},
		"a late member": {[]*machine{newMember(t, 1, "2", "2"), newStoppedMember(t, 2, oldVersion)}, 1, ""},
		"interrupted while starting": {
			[]*machine{atLevel(21), newStoppedMember(t, 2, "2.0.0")}, 1, "",
		},
		"stopped on purpose": {
			[]*machine{atLevel(22), newStoppedMember(t, 2, "2.0.0")}, 2, "orchd does not respond",
		},
		"not for an upgrade": {
			[]*machine{newMember(t, 1, "2", "2"), newStoppedMember(t, 2, "1.0.0")}, 2, "orchd does not respond",
		},
	} {
		p := makePlan(c.machines, release{version: "2.0.0", files: testRelease.files}, Config{})

		if want := c.machines[c.firstNew:]; !slices.Equal(p.start, want) {
			t.Errorf("%s: %d machines are started, want %d", name, len(p.start), len(want))
		}
		problems := strings.Join(slices.Concat(c.machines[0].problems, c.machines[1].problems), "\n")
		if (problems == "") != (c.problem == "") || !strings.Contains(problems, c.problem) {
			t.Errorf("%s: problems = %q, want %q", name, problems, c.problem)
		}
	}
}

func TestPlanAddsNoMachineToAStoppedCluster(t *testing.T) {
	bare := newMachine(t, 2, "")
	makePlan([]*machine{newStoppedMember(t, 1, oldVersion), bare}, testRelease, Config{})

	if len(bare.problems) != 1 || !strings.Contains(bare.problems[0], "add it afterwards") {
		t.Errorf("problems = %q, want the advice to add the machine afterwards", bare.problems)
	}
}

func TestOldReleaseIsUpgradedOnceItIsStopped(t *testing.T) {
	s := newStandIn(t, "Debian 13", files{
		"var/lib/orchd/node.json": `{"cluster_id": "ours", "node_id": "n1"}`,
		"usr/bin/dpkg-query":      "#!/bin/sh\necho installed " + oldVersion,
		"usr/bin/orchctl": `#!/bin/sh
grep -qsx orchd $ROOT/started && echo '{"cluster_id": "ours", "leader": "n1",
	"nodes": [{"id": "n1", "version": "2"}], "services": [{"name": "crashing", "desired": 1}]}'
case "$*" in *--check) exit 1 ;; esac
grep -qsx orchd $ROOT/started`,
		"process/exe":   "#!/bin/sh\necho " + oldVersion,
		"orchd-pid":     "..$ROOT/process", // /proc/PID/exe is then the script above
		"orchd-state":   "active",
		"enabled-units": "orchd.socket",
	})
	problems := s.problems()
	for _, want := range []string{oldVersion + " is running", "of 1.0.0 first", "'sudo systemctl stop orchd.socket"} {
		if !strings.Contains(problems, want) {
			t.Errorf("problems = %q, want %q", problems, want)
		}
	}

	s.write(files{"orchd-pid": "0", "orchd-state": "inactive"})
	r, err := s.check()
	s.must(err)
	s.must(r.upgradeStopped(t.Context(), membersToStart(r.machines, r.release.version)))

	installed, started := s.read("installed"), s.read("started")
	if installed != "orch" || started != "orchd.socket\norchd" {
		t.Errorf("installed %q and started %q, want orch, and the socket before orchd", installed, started)
	}
}

func TestPlanRefusesAnOldPeerThatWasNotNamed(t *testing.T) {
	for level, want := range map[int]string{21: "node far runs orchd old, and a rolling upgrade needs", 22: "", 0: ""} {
		m := newMember(t, 1, "1.0.0", "1.0.0")
		m.status.Nodes = append(m.status.Nodes, api.NodeInfo{ID: "far", Version: "old", Level: level})
		makePlan([]*machine{m}, testRelease, Config{})

		problems := strings.Join(m.problems, "\n")
		if (problems == "") != (want == "") || !strings.Contains(problems, want) {
			t.Errorf("level %d: problems = %q, want %q", level, problems, want)
		}
	}
}

func TestPackagesOfAnOldReleaseAreRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "orch_"+oldVersion+"_amd64.deb"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if _, err := findRelease(dir); err == nil || !strings.Contains(err.Error(), oldVersion+" is older than 1.0.0") {
		t.Errorf("error = %v, want a refusal that names the version", err)
	}
}
