package machines_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// rollbackScenario has the shop of testdata/orders.
type rollbackScenario struct {
	*scenario
	image  string
	via    *machines.Machine // runs orchctl
	orders ackLog
	// baseline is a time since which all acknowledged orders are in the data that the failed release found.
	baseline time.Time
	// checkpointAt is the time of that release's checkpoint, and firstRollbackAt that of its failure.
	checkpointAt, firstRollbackAt time.Time
}

// TestRollbackWithData deploys a release that renames a column and crashes, under a load of orders. The commands
// that orchctl prints then lead to the data from before it and back, whenever orchctl or the leader is killed.
func TestRollbackWithData(t *testing.T) {
	s := &rollbackScenario{scenario: newScenario(t, testutil.ProofPackage(t))}
	s.deployShop()
	s.startOrders()
	s.waitForOrders()

	s.failRelease()
	checkpointAt := s.deployments()[0].Checkpoint.At
	command := s.failRelease()
	s.checkpointAt, s.firstRollbackAt = checkpointAt, time.Now()
	command = s.finishRollback(command, oldSchema)
	command = s.finishRollback(command, migratedSchema)

	s.killOrchctl(command, inPhase("stopping"))
	command = s.finishRollback(command, oldSchema)
	s.killWhileSaving(command)
	command = s.finishRollback(command, migratedSchema)
	s.killOrchctl(command, inPhase("restoring"))
	command = s.finishRollback(command, oldSchema)
	s.killOrchctl(command, inPhase("starting"))
	command = s.finishRollback(command, migratedSchema)

	leader := s.leadAwayFrom("data")
	s.via = leader
	s.startUntil(command, inPhase("restoring"), "")
	s.must(leader.Kill(s.ctx))
	s.logProgress("the leader has lost its power, with orchctl")
	s.waitForNewLeader(leader)
	s.finishRollback(command, oldSchema)
	s.must(leader.Start(s.ctx))
	s.waitForCluster()
	s.waitForOrders()

	s.baseline = s.firstRollbackAt
	s.interruptRelease()
	command = s.failRelease()
	s.firstRollbackAt = time.Now()
	s.finishRollback(s.finishRollback(command, oldSchema), migratedSchema)
}

// deployShop builds both releases, and deploys the first.
func (s *rollbackScenario) deployShop() {
	s.image, s.via = s.Name+"-orders", s.Machines[0]
	s.t.Cleanup(func() { exec.Command("docker", "rmi", s.image+":renamed", s.image+":app", s.image+":base").Run() })
	s.shell(`cd scripts/test/machines/testdata/orders
docker build -q --network host --build-arg BASE=$(../../postgres-image) -t $0:base -f base.Dockerfile .
for release in app renamed; do
  docker build -q --build-arg BASE=$0:base --build-arg RELEASE=$release -t $0:$release .
done`, s.image)
	s.waitForCluster()
	s.offerBackupRepository()
	s.shell("docker save $1:app $1:renamed | docker exec -i $0 docker load -q", s.via.Name, s.image)
	s.must(s.via.Sync(s.ctx))
	for _, m := range s.Machines {
		s.must(machines.CopyFile(s.ctx, "testdata/orders/compose.yaml", m.Name, "/srv/compose.yaml"))
	}
	s.checkBackupRepository()
	s.runOn(s.via, fmt.Sprintf("orchctl push %s:app\norchctl push %[1]s:renamed", s.image))
	s.runOn(s.via, s.applyCommand("app", "5m"))
	s.logProgress("the shop is deployed")
}

func (s *rollbackScenario) applyCommand(release, patience string) string {
	return fmt.Sprintf("env IMAGE=%s RELEASE=%s PATIENCE=%s orchctl apply -f /srv/compose.yaml --yes --wait 10m",
		s.image, release, patience)
}

func (s *rollbackScenario) failingRelease() string { return s.applyCommand("renamed", "5s") }

// nextMachine makes another machine run orchctl.
func (s *rollbackScenario) nextMachine() { s.via = s.via.Others()[0] }

// expectFailure returns the output of a command that must fail with a message.
func (s *rollbackScenario) expectFailure(command, want string) string {
	s.t.Helper()
	out := s.output(s.via, "if "+command+"; then echo 'it succeeded'; exit 1; fi")
	s.t.Logf("%s:\n%s\n%s", s.via.Name, command, out)
	if !strings.Contains(out, want) {
		s.t.Fatalf("%s: want %q", command, want)
	}
	return out
}

// failRelease returns the command that the error prints.
func (s *rollbackScenario) failRelease() string {
	s.t.Helper()
	s.nextMachine()
	out := s.expectFailure(s.failingRelease(), "the data were not rolled back")
	s.storedOrders(migratedSchema)
	s.logProgress("the release has migrated the data and failed")
	return s.printedRollback(out)
}

// printedRollback returns the last rollback with data that a text quotes.
func (s *rollbackScenario) printedRollback(text string) string {
	s.t.Helper()
	found := regexp.MustCompile(`'(orchctl rollback -p shop --with-data --to \d+)'`).FindAllStringSubmatch(text, -1)
	if found == nil {
		s.t.Fatalf("want a rollback with data in:\n%s", text)
	}
	return found[len(found)-1][1] + " --yes"
}

// finishRollback runs a command from another machine, checks the data, and returns the command that undoes it.
func (s *rollbackScenario) finishRollback(command string, want schema) (undo string) {
	s.t.Helper()
	s.nextMachine()
	out := s.output(s.via, command)
	s.t.Logf("%s:\n%s\n%s", s.via.Name, command, out)
	latest := s.deployments()[0]
	if latest.Progress != "" {
		s.t.Fatalf("the latest deployment = %+v, want a finished rollback", latest)
	}
	testutil.WaitFor(s.t, "the rollback is good", func() bool { return s.deployments()[0].Outcome == "good" })
	s.checkOrders(want)
	if want == oldSchema {
		s.waitForOrders()
	}

	const startTime = "select pg_postmaster_start_time()"
	started := s.query(startTime)
	s.runOn(s.via, command)
	if s.query(startTime) != started || s.deployments()[0].Number != latest.Number {
		s.t.Fatal("the repeated command has restarted the database, or made a deployment")
	}
	return s.printedRollback(out)
}

// inPhase returns a shell condition for the progress of an unfinished rollback.
func inPhase(phase string) string {
	return `orchctl history -p shop -o json | grep -q '"progress": "` + phase + `'`
}

// startUntil starts a command with its output in /tmp/output, and runs action as soon as a condition holds.
// Both run on the machine, because some steps are shorter than a docker exec.
func (s *rollbackScenario) startUntil(command, condition, action string) {
	s.t.Helper()
	s.runOn(s.via, fmt.Sprintf(`: >/tmp/output
%s >/tmp/output 2>&1 & pid=$!
until %s; do kill -0 $pid || { cat /tmp/output; exit 1; }; done
%s
cat /tmp/output`, command, condition, action))
}

func (s *rollbackScenario) killOrchctl(command, condition string) {
	s.t.Helper()
	s.startUntil(command, condition, "kill -KILL $pid")
	s.logProgress("orchctl is killed")
}

// killWhileSaving keeps the rollback unfinished by pausing the S3 server, and checks what the project refuses.
func (s *rollbackScenario) killWhileSaving(command string) {
	s.t.Helper()
	s.killOrchctl(command, inPhase("stopping")+" || "+inPhase("saving")) // its plan needs the repository
	s.shell("docker pause $0-cloud", s.Name)
	defer testcluster.Docker(context.Background(), "unpause", s.Name+"-cloud")
	s.waitForSuccess(s.via, inPhase("saving"))
	s.nextMachine()
	s.expectFailure("orchctl status --check", "project shop is being rolled back")
	s.expectFailure("orchctl start -p shop web", "is being rolled back")
	s.expectFailure(s.failingRelease(), "is being rolled back")
}

// interruptRelease kills apply while it waits for its checkpoint, and again after its first change.
func (s *rollbackScenario) interruptRelease() {
	s.t.Helper()
	before := s.deployments()[0].Number
	owner := s.volumeNode("data")
	s.via = s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == owner })]
	const holdCopy = "exec 9</var/lib/orchd/volumes/.markers\nflock 9\n" // until the shell exits
	s.killOrchctl(holdCopy+s.failingRelease(), "grep -q 'the checkpoint is not copied yet' /tmp/output")
	if latest := s.deployments()[0]; latest.Number != before {
		s.t.Fatalf("the apply that was killed during its checkpoint made %+v", latest)
	}
	s.nextMachine()
	begun := fmt.Sprintf(`orchctl history -p shop -o json | grep -q '"number": %d,'`, before+1)
	s.killOrchctl(s.failingRelease(), begun)
	// The changes are milliseconds apart, so the kill may also come after the last.
	latest := s.deployments()[0]
	s.logProgress(fmt.Sprintf("deployment %d is %s", latest.Number, latest.Outcome))
	s.checkpointAt = latest.Checkpoint.At
}

// waitForNewLeader waits until the other machines know the successor of a leader.
func (s *rollbackScenario) waitForNewLeader(lost *machines.Machine) {
	s.t.Helper()
	for _, m := range lost.Others() {
		s.waitFor(func() error {
			var status struct{ Leader string }
			out, err := m.Exec(s.ctx, "orchctl status -o json 2>/dev/null")
			if err == nil {
				err = json.Unmarshal([]byte(out), &status)
			}
			if err == nil && (status.Leader == "" || status.Leader == lost.Instance) {
				err = fmt.Errorf("%s has the leader %q", m.Name, status.Leader)
			}
			return err
		})
	}
}

type deployment struct {
	Number            int
	Outcome, Progress string
	Checkpoint        struct{ At time.Time }
}

// deployments returns those of the shop, newest first.
func (s *rollbackScenario) deployments() (all []deployment) {
	s.t.Helper()
	s.must(json.Unmarshal([]byte(s.output(s.via, "orchctl history -p shop -o json 2>/dev/null")), &all))
	return all
}
