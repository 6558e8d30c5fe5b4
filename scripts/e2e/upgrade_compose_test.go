package e2e

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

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

// A project that the third release deployed keeps its containers through the upgrade, whichever
// orchctl applies the unchanged file through whichever node.
func TestUpgradeKeepsComposeProject(t *testing.T) {
	runParallelIdle(t)
	image, building := testdataImage(t, "owner"), stepContext(t, t.Context(), 10*time.Minute)
	orchd, orchctl := buildRelease(t, building, thirdRelease), buildReleasedProgram(t, building, thirdRelease, "orchctl")
	c, ctx := startClusterWith(t, 2, "", func(n *testcluster.Node) { n.Binary, n.ExtraArgs = orchd, []string{"--registries=off"} })
	s := &upgradeScenario{t: t, ctx: ctx, cluster: c, first: c.Nodes[0]}
	file, err := c.WriteSpec("shop", strings.ReplaceAll(upgradedProject, "IMAGE", image))
	s.must(err)
	s.must(os.WriteFile(filepath.Join(filepath.Dir(file), ".env"), []byte("TENANT=idle\n"), 0o600))
	apply := []string{"apply", "--yes", "--wait", "2m", "-f", file}
	applyAsReleased := func() {
		t.Helper()
		if out, err := exec.CommandContext(ctx, orchctl, append([]string{"--addr", s.first.Socket}, apply...)...).CombinedOutput(); err != nil {
			t.Fatalf("the released orchctl: %v\n%s", err, out)
		}
	}
	applyAsReleased()
	before := s.containers(2)

	s.upgradeNode(c.Nodes[0])
	for _, n := range c.Nodes { // a new one and an old one
		s.expect(n, "nothing changes", apply...)
	}
	suspended, err := c.WriteSpec("report", "name: report\nimage: IMAGE\nprivate: true\njobs: {a: {schedule: '@daily', command: [a], suspend: true}}\n")
	s.must(err)
	expectRejected(t, ctx, s.first, "suspend needs state level 18", "apply", "--yes", "-f", suspended)

	s.upgradeNode(c.Nodes[1])
	s.eventually("upgrade finished", "upgrade", "--finish")
	s.expect(s.first, "service client", apply...)
	applyAsReleased()
	if after := s.containers(2); !maps.Equal(after, before) {
		t.Errorf("containers after the upgrade = %v, want %v as before", after, before)
	}
}
