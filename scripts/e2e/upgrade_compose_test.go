package e2e

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testcluster"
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
	*upgradeScenario
	orchctl, file string
	apply         []string
	before        map[string]string // its containers
}

func deployWithRelease(t *testing.T, release string) *releasedProject {
	t.Helper()
	orchd, orchctl := buildRelease(t, release), buildReleasedProgram(t, release, "orchctl")
	runParallelIdle(t)
	image := testdataImage(t, "owner")
	c, ctx := startClusterWith(t, 2, "", func(n *testcluster.Node) { n.Binary, n.ExtraArgs = orchd, []string{"--registries=off"} })
	p := &releasedProject{upgradeScenario: &upgradeScenario{t: t, ctx: ctx, cluster: c, first: c.Nodes[0]}, orchctl: orchctl}
	var err error
	p.file, err = c.WriteSpec("shop", strings.ReplaceAll(upgradedProject, "IMAGE", image))
	p.must(err)
	p.must(os.WriteFile(filepath.Join(filepath.Dir(p.file), ".env"), []byte("TENANT=idle\n"), 0o600))
	p.apply = []string{"apply", "--yes", "--wait", "2m", "-f", p.file}
	p.applyAsReleased()
	p.before = p.containers(2)
	return p
}

func (p *releasedProject) applyAsReleased() {
	p.t.Helper()
	cmd := exec.CommandContext(p.ctx, p.orchctl, append([]string{"--addr", p.first.Socket}, p.apply...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("the released orchctl: %v\n%s", err, out)
	}
}

// upgradeFirstNode leaves a new node and an old one, through which the file changes nothing.
func (p *releasedProject) upgradeFirstNode() {
	p.t.Helper()
	p.upgradeNode(p.cluster.Nodes[0])
	for _, n := range p.cluster.Nodes {
		p.expect(n, "nothing changes", p.apply...)
	}
}

func (p *releasedProject) finishUpgrade() {
	p.t.Helper()
	p.upgradeNode(p.cluster.Nodes[1])
	p.eventually("upgrade finished", "upgrade", "--finish")
}

func (p *releasedProject) checkSameContainers() {
	p.t.Helper()
	if after := p.containers(2); !maps.Equal(after, p.before) {
		p.t.Errorf("containers = %v, want %v as before the upgrade", after, p.before)
	}
}

// A project that the third release deployed keeps its containers through the upgrade, whichever
// orchctl applies the unchanged file through whichever node.
func TestUpgradeKeepsComposeProject(t *testing.T) {
	p := deployWithRelease(t, thirdRelease)
	p.upgradeFirstNode()
	suspended, err := p.cluster.WriteSpec("report", "name: report\nimage: IMAGE\nprivate: true\njobs: {a: {schedule: '@daily', command: [a], suspend: true}}\n")
	p.must(err)
	expectRejected(t, p.ctx, p.first, "suspend needs state level 18", "apply", "--yes", "-f", suspended)

	p.finishUpgrade()
	p.expect(p.first, "service client", p.apply...)
	p.applyAsReleased()
	p.checkSameContainers()
}

// The same holds for the fourth release, and its containers then survive a mistake in their checks.
func TestUpgradeFromFourthRelease(t *testing.T) {
	p := deployWithRelease(t, fourthRelease)
	p.upgradeFirstNode()
	for i, remedy := range []string{"upgrade", "version of orchd"} { // the new node, and the old one
		expectRejected(t, p.ctx, p.cluster.Nodes[i], remedy, "history", "-p", "shop")
		expectRejected(t, p.ctx, p.cluster.Nodes[i], remedy, "rollback", "-p", "shop", "--yes")
	}
	p.finishUpgrade()
	p.eventually(`"command": "upgrade"`, "history", "-p", "shop", "-o", "json")
	p.expect(p.first, "nothing changes", p.apply...)
	p.applyAsReleased()

	file, err := os.ReadFile(p.file)
	p.must(err)
	mistake := strings.Replace(string(file), "health: {failures: 10}", "health: {failures: 10}, ready: {port: 8001}", 1)
	p.must(os.WriteFile(p.file, []byte(mistake), 0o600))
	expectRejected(t, p.ctx, p.first, "did not pass the new readiness check", p.apply...)
	if events := p.expect(p.first, "rolled-back", "events"); strings.Contains(events, "unready") {
		t.Errorf("a container lost its traffic:\n%s", events)
	}
	p.checkSameContainers()
}

// Nodes of the fifth release and this one keep one history, and each can roll back what the other has deployed.
func TestUpgradeFromFifthRelease(t *testing.T) {
	p := deployWithRelease(t, fifthRelease)
	p.upgradeFirstNode()
	p.checkSameContainers()

	file, err := os.ReadFile(p.file)
	p.must(err)
	changed := strings.Replace(string(file), "command: [idle]", "command: [idle]\n    environment: {VERSION: two}", 1)
	p.must(os.WriteFile(p.file, []byte(changed), 0o600))
	newNode, oldNode := p.cluster.Nodes[0], p.cluster.Nodes[1]
	p.expect(oldNode, "service client", p.apply...)
	p.expect(newNode, "deployment 1", "rollback", "-p", "shop", "--yes", "--wait", "2m")
	p.expect(oldNode, "rollback to 1", "history", "-p", "shop")
	p.applyAsReleased()
	p.expect(oldNode, "deployment 3", "rollback", "-p", "shop", "--to", "3", "--yes", "--wait", "2m")

	p.upgradeNode(oldNode)
	for _, n := range p.cluster.Nodes {
		p.expect(n, "rollback to 3", "history", "-p", "shop")
	}
}
