package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// proof is a test that a release must pass. It is either tests of one Go package, or a command.
type proof struct {
	name string

	dir     string   // of the Go package
	tests   []string // each must run and pass
	timeout string
	// subtests makes CASE select among the subtests of the first test. Without it, a test finds CASE
	// with testutil.ProofCase.
	subtests bool
	// resumable is for subtests that do not depend on each other, so that one that has passed is not repeated.
	resumable bool

	// command may use $CASE, $SEED, $PROFILE, $PACKAGE and $PASSED. The last is a file in which it can
	// keep the names of the cases that have passed, one on each line.
	command []string
	// reusesLab marks a command whose own make target uses the machines of `make lab`. Those may run
	// other code, so the result of that target is not recorded.
	reusesLab bool

	env         []string
	usesPackage bool // a test finds it with testutil.ProofPackage
	needs       []requirement
	inputs      []string // pathspecs of files that do not ship, but whose change makes a result out of date
}

// proofs begin with the parts of `make test-all`, which cover the most in the least time.
func proofs() []proof {
	return append(partsOfTestAll(), scenarios()...)
}

func partsOfTestAll() []proof {
	nodes := []requirement{root, docker}
	lab := []requirement{root, docker, program("mmdebstrap")}
	const keepPackage = "--assume-old=package" // the runner builds it once for all proofs

	parts := []proof{
		{name: "lint", command: []string{"make", "lint"}},
		{name: "macos", command: []string{"make", "check-macos"}},
		{name: "fast", command: []string{"make", "test"}, needs: nodes},
		{name: "race", command: []string{"make", "test-race"}, needs: []requirement{root, program("gcc")}},
		{name: "programs", command: []string{"make", "with-summary", "STAGE=test-programs"}, needs: lab},
		{name: "e2e", command: []string{"make", "with-summary", "STAGE=test-e2e"}, needs: lab},
		{name: "machines", command: []string{"make", "test-machines", keepPackage}, usesPackage: true, needs: lab},
		{name: "installed", command: []string{"make", "test-installed"}, usesPackage: true,
			needs: []requirement{root, docker, program("rpm")}},
	}

	// Only these proofs run most slow tests, so a changed test must run again.
	for i := range parts {
		parts[i].inputs = []string{"*.go", "*testdata*", "scripts"}
	}
	return parts
}

// scenarios are ordered by their expected duration, shortest first.
func scenarios() []proof {
	const e2e, machines = "scripts/test/e2e", "scripts/test/machines"
	lab := []requirement{root, docker, program("mmdebstrap")}
	nodes := []requirement{root, docker}
	engines := []requirement{root, docker, program("mmdebstrap"), program("docker-registry")}
	qemu, busybox := program("qemu-system-x86_64"), program("busybox")
	return []proof{
		{name: "aws", command: []string{"scripts/check/aws"}, needs: []requirement{program("tofu", "terraform")}},
		{name: "wireguard-kernel", command: []string{"scripts/test/wireguard-kernel"},
			needs: []requirement{qemu, busybox, program("cpio")}},
		{name: "take-over-failures", dir: e2e, tests: []string{"TestTakeOverAfterFailures"}, timeout: "30m",
			env: []string{"TAKE_OVER=1"}, needs: lab},
		{name: "take-over-v1", dir: e2e, tests: []string{"TestTakeOverFromComposeV1"}, timeout: "30m",
			env: []string{"TAKE_OVER=1"}, needs: append([]requirement{program("docker-compose")}, lab...)},
		{name: "wordpress", dir: e2e, tests: []string{"TestWordPress"}, timeout: "40m",
			env: []string{"WORDPRESS=1"}, needs: nodes},
		{name: "parity", dir: e2e, tests: []string{"TestParity", "TestNetworksAsUnderCompose"}, timeout: "60m",
			env: []string{"PARITY=1"}, needs: lab, inputs: []string{"docs/reference/move-from-compose.md"}},
		{name: "miniflux", dir: e2e, tests: []string{"TestMinifluxUpgradeIsRolledBack"}, timeout: "40m",
			env: []string{"MINIFLUX=1"}, needs: append([]requirement{program("restic")}, lab...)},
		{name: "requests", dir: machines, tests: []string{"TestFailingRequests"}, timeout: "25m",
			usesPackage: true, needs: lab},
		{name: "watchdog", dir: machines, tests: []string{"TestWatchdog"}, timeout: "25m",
			usesPackage: true, needs: lab},
		{name: "mail", dir: machines, tests: []string{"TestMail"}, timeout: "40m", usesPackage: true, needs: lab},
		{name: "client-address", dir: machines, tests: []string{"TestClientAddress"}, timeout: "25m",
			usesPackage: true, needs: append([]requirement{program("wireguard-go")}, lab...)},
		{name: "setup", dir: machines, tests: []string{"TestSetup"}, timeout: "40m", usesPackage: true, needs: lab},
		{name: "containerd", command: []string{"make", "test-containerd", "STORE=containerd", "DEBIAN=trixie"},
			needs: engines},
		{name: "newest-docker", command: []string{"make", "test-containerd", "STORE=containerd", "DEBIAN=testing"},
			needs: engines},
		{name: "isolation", dir: machines, tests: []string{"TestIsolation"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "networks", dir: machines, tests: []string{"TestNetworks"}, timeout: "40m",
			usesPackage: true, needs: append([]requirement{busybox}, lab...)},
		{name: "previews", dir: machines, tests: []string{"TestPreviews"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "rehearsal", dir: machines, tests: []string{"TestRehearsal"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "backup-open", dir: machines, tests: []string{"TestOpenBackup"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "rollback", dir: machines, tests: []string{"TestRollbackWithData"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "reboot", dir: machines, tests: []string{"TestRollingReboot"}, timeout: "40m",
			usesPackage: true, needs: lab},
		{name: "lifecycle", dir: machines, tests: []string{"TestPackageLifecycle"}, timeout: "40m",
			usesPackage: true, needs: []requirement{root, docker, program("mmdebstrap"), busybox}},
		{name: "addresses", dir: machines, tests: []string{"TestNewAddresses"}, timeout: "40m",
			usesPackage: true, needs: []requirement{root, docker, program("mmdebstrap"), busybox}},
		{name: "tutorial", dir: machines, tests: []string{"TestTutorial"}, timeout: "40m",
			usesPackage: true, needs: lab, inputs: []string{"docs/tutorial.md"}},
		{name: "postgres", dir: e2e, tests: []string{"TestPostgresRecipe"}, timeout: "60m",
			env: []string{"POSTGRES=1"}, needs: nodes},
		{name: "postgres-archive", dir: machines, tests: []string{"TestPostgresArchive"}, timeout: "60m",
			usesPackage: true, needs: lab},
		{name: "take-over", dir: machines, tests: []string{"TestTakeOver"}, timeout: "90m",
			subtests: true, resumable: true, usesPackage: true,
			needs: append([]requirement{busybox, program("nginx")}, lab...)},
		{name: "vm", dir: "scripts/test/vm", tests: []string{"TestVirtualMachine"}, timeout: "90m",
			usesPackage: true, needs: []requirement{docker, qemu, busybox, program("ssh")}},
		{name: "chaos-volumes", dir: e2e, tests: []string{"TestVolumeChaos"}, timeout: "60m",
			subtests: true, resumable: true, env: []string{"CHAOS_VOLUMES=1"}, needs: nodes},
		// The timeout leaves room for many CUTS, each of which has its own.
		{name: "chaos-power", dir: machines, tests: []string{"TestPowerChaos"}, timeout: "12h",
			usesPackage: true, needs: []requirement{root, docker, program("mmdebstrap"), busybox}},
		{name: "chaos-postgres", dir: machines, tests: []string{"TestPostgresChaos"}, timeout: "60m",
			usesPackage: true, needs: lab},
		{name: "chaos-backups", dir: e2e, timeout: "60m", subtests: true, env: []string{"CHAOS_BACKUPS=1"},
			tests: []string{
				"TestBackupChaos", "TestStandbyCopyOnOneNode", "TestRestoreFromEachSource",
				"TestOldOwnerBootsWithoutQuorum",
			},
			needs: []requirement{root, docker, program("restic")}},
		{name: "recovery", dir: machines, tests: []string{"TestTotalLoss"}, timeout: "90m",
			usesPackage: true, needs: lab},
		{name: "chaos", usesPackage: true, reusesLab: true, needs: lab, command: []string{
			"go", "run", "./scripts/test/chaos/run", "-case", "$CASE", "-seed", "$SEED", "-profile", "$PROFILE",
			"-package", "$PACKAGE", "-passed", "$PASSED",
		}},
	}
}

// requirement returns why this machine cannot run a proof, or nil.
type requirement func() error

func root() error {
	if os.Geteuid() != 0 {
		return errors.New("needs root")
	}
	return nil
}

func docker() error {
	if exec.Command("docker", "version").Run() != nil {
		return errors.New("needs a Docker Engine")
	}
	return nil
}

// program requires one of the named programs.
func program(names ...string) requirement {
	return func() error {
		for _, name := range names {
			if _, err := exec.LookPath(name); err == nil {
				return nil
			}
		}
		return fmt.Errorf("needs %s", strings.Join(names, " or "))
	}
}
