package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// projectFile is a Compose file whose db appends the project's name to a file in its volume and
// serves that file. Its client starts only if db resolves to a server of its own project.
const projectFile = `name: PROJECT
services:
  db:
    image: IMAGE
    command: [serve, PROJECT]
    expose: [8000]
    volumes: ["db_data:/data"]
  PROJECT-client:
    image: IMAGE
    command: [idle]
    expose: [8000]
    depends_on: [db]
    x-orch: {before: [/owner, expect, PROJECT], rollout: {steady: 1s, healthy_within: 5m}}
volumes: {db_data: }
`

// TestTwoProjectsWithTheSameNames checks that each project's containers reach their own db, and
// that a separated db finds its data again after a delete.
func TestTwoProjectsWithTheSameNames(t *testing.T) {
	runParallel(t)
	t.Run("isolated", func(t *testing.T) { checkProjectsWithTheSameNames(t) })
	t.Run("open", func(t *testing.T) { checkProjectsWithTheSameNames(t, "blog", "shop") })
}

func checkProjectsWithTheSameNames(t *testing.T, open ...string) {
	image := testdataImage(t, "owner")
	c, ctx := startCluster(t, 2, "")
	c.openProjects(open...)
	files := map[string]string{}
	for _, project := range []string{"blog", "shop"} {
		path, err := c.WriteSpec(project, strings.NewReplacer("IMAGE", image, "PROJECT", project).Replace(projectFile))
		if err != nil {
			t.Fatal(err)
		}
		files[project] = path
	}
	c.commandTime = 2 * time.Minute

	c.ctl("apply", "-f", files["blog"], "--wait", "5m")
	if out, err := c.Nodes[1].Ctl(ctx, "apply", "-f", files["shop"], "--yes"); err == nil || !strings.Contains(out, "volume db-data belongs to project blog") {
		t.Fatalf("apply --yes of the second project: %v, want a refusal\n%s", err, out)
	}
	c.on(c.Nodes[1]).ctl("apply", "-f", files["shop"], "--separate", "--wait", "5m")
	for _, project := range []string{"blog", "shop"} {
		c.ctl("exec", "-p", project, project+"-client", "--", "/owner", "expect", project)
		c.on(c.Nodes[1]).ctl("run", "-p", project, project+"-client", "--", "/owner", "expect", project)
	}
	c.ctl("exec", "shop-db", "--", "/owner", "expect", "shop")

	c.ctl("delete", "db", "--yes")
	c.ctl("delete", "shop-db", "--yes")
	if err := testcluster.Poll(stepContext(t, ctx, time.Minute), 100*time.Millisecond, func() error {
		rows, err := c.Nodes[1].PS(ctx)
		if err == nil && len(rows) != 2 {
			err = fmt.Errorf("containers = %+v, want only the two clients", rows)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	c.on(c.Nodes[1]).ctl("apply", "-f", files["shop"], "--wait", "5m")
	c.ctl("run", "-p", "shop", "shop-client", "--", "/owner", "expect", "shop shop")
}
