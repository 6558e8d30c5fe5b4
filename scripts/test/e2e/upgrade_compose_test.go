package e2e

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

// upgradedProject has what level 18 converts differently for a new service: checks that orch
// guesses, an optional dependency, and a word of .env in another service's command.
const upgradedProject = `name: shop
services:
  db:
    image: IMAGE
    command: [serve, shop]
    environment: {TENANT: "${TENANT}"}
    expose: [8000]
    volumes: ["data:/data"]
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}, health: {failures: 10}}
  client:
    image: IMAGE
    command: [idle]
    expose: [8000]
    depends_on: {db: {condition: service_started, required: false}}
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
volumes: {data: }
`

// releasedProject is upgradedProject, deployed to two nodes by the programs of a release.
type releasedProject struct {
	*cluster
	orchctl   string // of the oldest release that the nodes support
	file      string
	applyArgs []string
	before    map[string]string // its containers
}

func deployWithRelease(t *testing.T, release string) *releasedProject {
	t.Helper()
	configure, orchctl := useRelease(t, release), buildReleasedProgram(t, release, "orchctl")
	buildReleasedProgram(t, lastRelease, "orchctl")
	runParallelIdle(t)
	image := testdataImage(t, "owner")
	c, _ := startClusterWith(t, 2, "", configure)
	p := &releasedProject{cluster: c, orchctl: orchctl}
	var err error
	p.file, err = c.WriteSpec("shop", strings.ReplaceAll(upgradedProject, "IMAGE", image))
	p.must(err)
	p.must(os.WriteFile(filepath.Join(filepath.Dir(p.file), ".env"), []byte("TENANT=idle\n"), 0o600))
	p.applyArgs = []string{"apply", "--yes", "--wait", "2m", "-f", p.file}
	p.applyAsReleased()
	p.before = p.describeContainers(2)
	return p
}

func (p *releasedProject) runAsReleased(args ...string) (string, error) {
	cmd := exec.CommandContext(p.ctx, p.orchctl, append([]string{"--addr", p.via.Socket}, args...)...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p *releasedProject) mustRunAsReleased(args ...string) {
	p.t.Helper()
	if out, err := p.runAsReleased(args...); err != nil {
		p.t.Fatalf("the released orchctl %v: %v\n%s", args, err, out)
	}
}

func (p *releasedProject) applyAsReleased() {
	p.t.Helper()
	p.mustRunAsReleased(p.applyArgs...)
}

// expectReleasedApplyRefused is for a project that this orchctl has applied since the upgrade was finished.
func (p *releasedProject) expectReleasedApplyRefused() {
	p.t.Helper()
	out, err := p.runAsReleased(append(slices.Clone(p.applyArgs), "--force")...)
	if err == nil || !strings.Contains(strings.Join(strings.Fields(out), " "), "install version 2.0.0") {
		p.t.Errorf("the released orchctl: error = %v, want a refusal that names the version:\n%s", err, out)
	}
}

// upgradeAll stops the nodes and starts them with this code, after which the file changes nothing.
func (p *releasedProject) upgradeAll() {
	p.t.Helper()
	p.upgradeStopped()
	p.orchctl = buildReleasedProgram(p.t, lastRelease, "orchctl")
	p.expectNoChange()
}

func (p *releasedProject) expectNoChange() {
	p.t.Helper()
	for _, n := range p.Nodes {
		p.on(n).expectOutput("nothing changes", p.applyArgs...)
	}
}

func (p *releasedProject) finishUpgrade() {
	p.t.Helper()
	p.awaitSuccess("upgrade finished", "upgrade", "--finish")
	p.expectEqualStates()
}

func (p *releasedProject) checkSameContainers() {
	p.t.Helper()
	if after := p.describeContainers(2); !maps.Equal(after, p.before) {
		p.t.Errorf("containers = %v, want %v as before the upgrade", after, p.before)
	}
}

// A project that the third release deployed keeps its containers through the upgrade, through whichever
// node the unchanged file is applied.
func TestUpgradeKeepsComposeProject(t *testing.T) {
	p := deployWithRelease(t, thirdRelease)
	p.upgradeAll()
	suspended, err := p.WriteSpec("report", "name: report\nimage: IMAGE\nprivate: true\njobs: {a: {schedule: '@daily', command: [a], suspend: true}}\n")
	p.must(err)
	p.expectRejected("suspend needs state level 18", "apply", "--yes", "-f", suspended)

	p.finishUpgrade()
	p.expectOutput("service client", p.applyArgs...)
	p.expectReleasedApplyRefused()
	p.checkSameContainers()
}

// The same holds for the fourth release, and its containers then survive a mistake in their checks.
func TestUpgradeFromFourthRelease(t *testing.T) {
	p := deployWithRelease(t, fourthRelease)
	p.upgradeAll()
	p.expectRejected("upgrade", "history", "-p", "shop")
	p.expectRejected("upgrade", "rollback", "-p", "shop", "--yes")
	p.finishUpgrade()
	p.awaitSuccess(`"command": "upgrade"`, "history", "-p", "shop", "-o", "json")
	p.applyAsReleased()
	p.expectOutput("nothing changes", p.applyArgs...)

	file, err := os.ReadFile(p.file)
	p.must(err)
	mistake := strings.Replace(string(file), "health: {failures: 10}", "health: {failures: 10}, ready: {port: 8001}", 1)
	p.must(os.WriteFile(p.file, []byte(mistake), 0o600))
	p.expectRejected("did not pass the new readiness check", p.applyArgs...)
	if events := p.expectOutput("rolled-back", "events"); strings.Contains(events, "unready") {
		t.Errorf("a container lost its traffic:\n%s", events)
	}
	p.checkSameContainers()
}

func TestUpgradeFromFifthRelease(t *testing.T) {
	testUpgradeWithHistory(t, fifthRelease)
}

func TestUpgradeFromSixthRelease(t *testing.T) {
	testUpgradeWithHistory(t, sixthRelease)
}

func TestUpgradeFromSeventhRelease(t *testing.T) {
	testUpgradeWithHistory(t, seventhRelease)
}

// testUpgradeWithHistory checks that this code continues the history of a release, and rolls back to its deployment.
func testUpgradeWithHistory(t *testing.T, release string) {
	p := deployWithRelease(t, release)
	p.upgradeAll()
	p.checkSameContainers()

	p.deployAndRollBack()
	p.finishUpgrade()
	p.checkHistory()
}

// In a rolling upgrade, nodes of a release and of this code keep one history, and each can roll back what the other has
// deployed.
func TestUpgradeFromLastRelease(t *testing.T) {
	const releasedLevel = 22
	p := deployWithRelease(t, lastRelease)
	newNode, oldNode := p.Nodes[0], p.Nodes[1]
	p.upgradeNode(newNode)
	p.expectNoChange()
	p.checkSameContainers()

	p.deployAndRollBack()
	if releasedLevel < fsm.NewestLevel {
		p.on(newNode).expectRejected("node "+oldNode.ID+" still runs orchd", "upgrade", "--finish")
	}

	p.upgradeFromSnapshot(oldNode)
	p.finishUpgrade()
	p.checkHistory()
	p.checkReleasedOrchctl()
}

// checkReleasedOrchctl checks that the released orchctl applies the file only until this one has, and that its other
// commands go on working.
func (p *releasedProject) checkReleasedOrchctl() {
	p.t.Helper()
	p.applyAsReleased()
	p.before = p.describeContainers(2)

	p.expectOutput("nothing changes", p.applyArgs...)
	p.expectReleasedApplyRefused()
	p.checkSameContainers()

	p.mustRunAsReleased("ps")
	p.mustRunAsReleased("restart", "client", "--wait", "2m")
	p.mustRunAsReleased("rollback", "-p", "shop", "--to", "1", "--yes", "--wait", "2m")
	p.expectReleasedApplyRefused()
}

// deployAndRollBack adds deployments through both nodes, and with both releases of orchctl.
func (p *releasedProject) deployAndRollBack() {
	p.t.Helper()
	file, err := os.ReadFile(p.file)
	p.must(err)
	changed := strings.Replace(string(file), "command: [idle]", "command: [idle]\n    environment: {VERSION: two}", 1)
	p.must(os.WriteFile(p.file, []byte(changed), 0o600))

	first, second := p.Nodes[0], p.Nodes[1]
	p.on(second).expectOutput("service client", p.applyArgs...)
	p.on(first).expectOutput("deployment 1", "rollback", "-p", "shop", "--yes", "--wait", "2m")
	p.on(second).expectOutput("rollback to 1", "history", "-p", "shop")
	p.applyAsReleased()
	p.on(second).expectOutput("deployment 3", "rollback", "-p", "shop", "--to", "3", "--yes", "--wait", "2m")
}

func (p *releasedProject) checkHistory() {
	p.t.Helper()
	for _, n := range p.Nodes {
		p.on(n).expectOutput("rollback to 3", "history", "-p", "shop")
	}
}
