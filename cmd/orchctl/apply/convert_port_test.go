package apply_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func port80Owner(l *clitest.FakeLeader) string {
	return l.View().RouteOwners()[appspec.NormalRoute("", "/")]
}

func TestPort80IsClosedUntilTheFileAsksForIt(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {image: plain, ports: ['3000:3000']}}\n")
	clitest.WantOutput(t, "apply --yes", `not served on port 80: to serve it there, add "80:3000" to ports`)
	clitest.WantOutput(t, "apply", "nothing changes")
	if port80Owner(l) != "" || l.View().PortOwner(3000) != "web" {
		t.Errorf("port 80 belongs to %q, want only port 3000 to be open", port80Owner(l))
	}

	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {image: plain, ports: ['3000:3000', '80:3000']}}\n")
	clitest.MustRun(t, "apply", "--yes")
	if port80Owner(l) != "web" || l.View().PortOwner(3000) != "web" {
		t.Errorf("after the advice, port 80 belongs to %q, want web on both ports", port80Owner(l))
	}
}

func TestAdviceFreesPort80(t *testing.T) {
	const site = "  site: {image: plain, ports: ['80:80']}\n"
	for _, port := range []string{"3000:3000", "3000"} {
		for _, sameFile := range []bool{true, false} {
			t.Run(port, func(t *testing.T) {
				l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
				holder := "  web: {image: plain, ports: ['" + port + "']"
				apply := func(project, services string) error {
					clitest.WriteTestFile(t, "compose.yaml", "name: "+project+"\nservices:\n"+services)
					_, err := clitest.Run(t, "apply", "--yes")
					return err
				}
				// This stores what 1.0.0 did, which gave port 80 unasked.
				if err := apply("shop", holder+", x-orch: {private: false}}\n"); err != nil {
					t.Fatal(err)
				}
				applySite := func(extension string) error {
					if sameFile {
						return apply("shop", site+holder+extension+"}\n")
					}
					if err := apply("shop", holder+extension+"}\n"); err != nil {
						t.Fatal(err)
					}
					return apply("blog", site)
				}
				if err := applySite(""); err == nil || !strings.Contains(err.Error(), "routes: []") || port80Owner(l) != "web" {
					t.Errorf("error = %v, owner = %q; want advice, and no change", err, port80Owner(l))
				}
				if err := applySite(", x-orch: {routes: []}"); err != nil || port80Owner(l) != "site" || l.View().PortOwner(3000) != "web" {
					t.Errorf("after the advice: error = %v, owner = %q; want site, and web on port 3000", err, port80Owner(l))
				}
			})
		}
	}
}

func TestPlanThatMovesPort80ShowsChangesOfBackups(t *testing.T) {
	clitest.ServeImageVolumes(t, fsm.NewestLevel)
	const file = "services:\n  web: {image: plain, %s}\n  site: {image: plain, volumes: ['data:/data'], %s}\nvolumes: {data: {x-orch: {backup: {every: %s}}}}\n"
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(file, "ports: ['80:80']", "expose: [80]", "1h"))
	clitest.MustRun(t, "apply")
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(file, "expose: [80], x-orch: {routes: []}", "ports: ['80:80']", "7h"))
	clitest.WantOutput(t, "apply --dry-run", "volumes.data.backup.every:", "7h")
}

func TestUnreadDatabaseImageWithoutVolumeIsNoted(t *testing.T) {
	clitest.ServeImageVolumes(t, fsm.NewestLevel)
	for keys, want := range map[string]bool{
		"image: 'postgres:16'": true,
		"image: mariadb, volumes: ['named:/docker-entrypoint-initdb.d']":    true,
		"image: 'postgres:16', volumes: ['named:/var/lib/postgresql/data']": false,
		"image: unknown": false,
	} {
		clitest.WriteTestFile(t, "compose.yaml", "services: {db: {"+keys+"}}\nvolumes: {named: }\n")
		if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "has no volume") != want {
			t.Errorf("%s: want a note: %t\n%s", keys, want, out)
		}
	}
}
