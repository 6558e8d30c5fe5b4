package apply_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

const dockerVolumeFile = `name: %s
services: {db: {image: 'db:1', volumes: ['db_data:/data']}}
volumes: {db_data: %s}`

func TestPlanWarnsOfAnotherPostgresVersion(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	listDockerVolumes(t, "")
	write := func(tag, volume string) {
		clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf("name: shop\nvolumes: {%s: }\n"+
			"services: {db: {image: 'postgres:%s', volumes: ['%[1]s:/var/lib/postgresql/data']}}", volume, tag))
	}
	write("15", "data")
	clitest.MustRun(t, "apply")
	c.Start("db", 1, "n1")
	c.EndRollouts(fsm.Good, "db")
	write("17", "data")
	stdout, stderr, err := clitest.RunWithStreams(t, "apply --dry-run -o json")
	if err != nil || !json.Valid([]byte(stdout)) {
		t.Fatalf("output = %q, %v; want JSON", stdout, err)
	}
	clitest.WantText(t, stderr, "warning: service db changes from PostgreSQL 15 to 17", "docs/postgres-upgrade.md")
	write("17", "data17")
	if out := clitest.MustRun(t, "apply", "--yes"); strings.Contains(out, "PostgreSQL") {
		t.Errorf("a new volume causes the warning:\n%s", out)
	}
	c.EndRollouts(fsm.Good, "db")
	c.RemoveContainers("db")
	clitest.MustRun(t, "volume", "rm", "--yes", "data", "-p", "shop") // as in the guide
}

// listDockerVolumes provides a docker command that has these volumes.
func listDockerVolumes(t *testing.T, names string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\necho "+names), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
}

// followImportAdvice runs the commands that apply has printed, with archive in the place of docker.
func followImportAdvice(c *clitest.VolumeCluster, out string, archive func(command string) []byte) {
	c.T.Helper()
	var input []byte
	for line := range strings.Lines(out) {
		command, isCommand := strings.CutPrefix(strings.TrimSpace(line), "orchctl ")
		switch {
		case strings.HasPrefix(line, "    docker run"):
			input = archive(strings.TrimSuffix(line, "|\n"))
		case isCommand:
			if strings.HasPrefix(command, "st") { // no container runs here
				command += " --wait=0"
			}
			if out, err := c.WithInput(input, strings.ReplaceAll(command, "-p ''", "--project=")); err != nil {
				c.T.Fatalf("%s: %v\n%s", command, err, out)
			}
		}
	}
}

func wantImportedFile(c *clitest.VolumeCluster, service string) {
	c.T.Helper()
	sv, _ := c.View().Service(service)
	records := c.View().VolumesOf(sv.Spec, 1)
	if len(records) != 1 || records[0].Node == "" || c.ReadFile(records[0].Node, records[0].Key, "f") != "x" {
		c.T.Errorf("volumes of %s = %+v, want one with the imported file", service, records)
	}
}

func TestAdviceImportsADockerVolume(t *testing.T) {
	dir := t.TempDir()
	clitest.WriteTestFile(t, filepath.Join(dir, "f"), "x")
	archive, err := exec.Command("tar", "-C", dir, "-c", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, first := range []string{"--dry-run", "--yes"} {
		for _, project := range []string{"open", "isolated", "separated", "scoped"} {
			t.Run(first+" "+project, func(t *testing.T) {
				c := clitest.NewVolumeCluster(t)
				listDockerVolumes(t, "other_db_data staging_db_data")
				clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "staging", ""))
				service := "staging-db"
				switch project {
				case "open":
					service = "db"
				case "isolated":
					clitest.MustRun(t, "project", "create", "staging")
				case "separated":
					clitest.MustRun(t, "apply", "-p", "shop")
				case "scoped":
					clitest.ServeScopedUser(t, c, func(*server.Backend) {})
				}
				out := clitest.MustRun(t, "apply", "--separate", first)
				clitest.WantText(t, out, "although the local Docker has volume staging_db_data")
				if strings.Contains(out, "after the apply") {
					clitest.MustRun(t, "apply", "--separate")
				}
				followImportAdvice(c, out, func(string) []byte { return archive })
				if out := clitest.MustRun(t, "apply", "--separate"); strings.Contains(out, "local Docker") {
					t.Errorf("the warning is repeated after the import:\n%s", out)
				}
				wantImportedFile(c, service)
			})
		}
	}
}

func TestDockerVolumeIsFoundByItsComposeName(t *testing.T) {
	clitest.NewVolumeCluster(t)
	listDockerVolumes(t, "db_data db-data other_db_data shop_db-data shop_Old.data legacy_data Absent")
	for declaration, want := range map[string]string{
		"": "", "{name: absent}": "", "{name: legacy_data}": "legacy_data", "{external: true}": "db_data",
		"{name: shop_Old.data}": "shop_Old.data", "{name: legacy_data, x-orch: {scope: node}}": "",
	} {
		clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "shop", declaration))
		_, rest, _ := strings.Cut(clitest.MustRun(t, "apply", "--dry-run"), "local Docker has volume ")
		if got, _, _ := strings.Cut(rest, "\n"); got != want {
			t.Errorf("db_data: %s: Docker's volume = %q, want %q", declaration, got, want)
		}
	}
}

func TestTerminalAsksBeforeStartingWithoutDockersData(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	listDockerVolumes(t, "shop_db_data")
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "shop", ""))
	fmt.Fprintln(clitest.OpenPseudoTerminal(t), "n")
	out, err := clitest.Run(t, "apply")
	clitest.WantError(t, err, "nothing was done")
	clitest.WantText(t, out, "before you apply", "Start without Docker's data?")
	wantServiceExists(t, c, "db", false)
	if out := clitest.MustRun(t, "apply", "--start-empty"); strings.Contains(out, "local Docker") {
		t.Errorf("--start-empty warns:\n%s", out)
	}
}

func TestAdviceImportsARealDockerVolume(t *testing.T) {
	testutil.SlowTier(t)
	if exec.Command("docker", "version").Run() != nil {
		testutil.Missing(t, "needs a Docker Engine")
	}
	c := clitest.NewVolumeCluster(t)
	name := "orch-test-" + strings.ToLower(rand.Text()[:8])
	sh := func(script string) []byte {
		cmd := exec.Command("sh", "-ec", script, name)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Errorf("%s: %v", script, err)
		}
		return out
	}
	t.Cleanup(func() { sh("docker volume rm -f $0_db_data; docker rmi -f $0") })
	// Tests use no registry, so the image has this machine's busybox or tar.
	sh(`tar=$(command -v busybox || command -v tar)
mkdir -p root/bin data; cp $tar root/bin/tar; printf x >data/f
ldd $tar | grep -o '/[^ ]*' | xargs -r cp -L --parents -t root
tar -C root -c . | docker import - $0
tar -C data -c . | docker run --rm -i -v $0_db_data:/v $0 tar -C /v -x`)
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, name, ""))
	followImportAdvice(c, clitest.MustRun(t, "apply", "--dry-run"), func(command string) []byte {
		return sh(strings.Replace(command, "busybox", name, 1))
	})
	clitest.MustRun(t, "apply")
	wantImportedFile(c, "db")
}

// everyBundle is a store to which nothing has to be uploaded.
type everyBundle struct{ api.BundleStore }

func (everyBundle) FetchBundle(context.Context, string, bool) (bool, error) { return true, nil }

// serveWithBundles returns a cluster that accepts copies of files.
func serveWithBundles(t *testing.T, edits ...func(*server.Backend)) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	socket, err := net.Listen("unix", "bundles.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ORCH_ADDR", "./bundles.sock")

	peers := map[string]*api.Client{}
	for node := range c.Stores {
		peers[node] = api.NewClient("./"+node+".sock", nil)
		t.Cleanup(func() { peers[node].Close() })
	}

	backend := c.Backend()
	backend.Proposer, backend.Bundles = c, everyBundle{}
	backend.Volumes = new(c.Access("n1", peers))
	for _, edit := range edits {
		edit(&backend)
	}

	admin := server.WithIdentify(func(*http.Request) api.Identity { return api.Identity{Role: fsm.RoleAdmin} })
	var running sync.WaitGroup
	running.Go(func() { server.New(backend, slog.New(slog.DiscardHandler), admin).Run(t.Context(), socket) })
	t.Cleanup(running.Wait)
	return c
}

func TestPlanEndsWithLostWritesByPath(t *testing.T) {
	c := serveWithBundles(t)
	write := func(wiki, cache int) {
		clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(`name: shop
services:
  wiki: {image: 'wiki:%d', volumes: ['./pages.dat:/pages.dat']}
  cache: {image: 'cache:%d'}`, wiki, cache))
	}
	lastParagraph := func(out string) string { return out[strings.LastIndex(out, "\n\n")+2:] }
	const database = "warning: ./pages.dat (/pages.dat in wiki): this is a SQLite database"

	write(1, 1)
	clitest.WriteTestFile(t, "pages.dat", "x")
	if out := clitest.MustRun(t, "apply"); strings.Contains(out, "warning") {
		t.Errorf("a copy whose writes are checked has a warning:\n%s", out)
	}

	clitest.WriteTestFile(t, "pages.dat", "SQLite format 3\x00")
	out := clitest.MustRun(t, "apply", "--dry-run")
	clitest.WantText(t, lastParagraph(out), database)
	if strings.Count(out, "SQLite") != 1 {
		t.Errorf("want the warning only at the end:\n%s", out)
	}

	stdout, _, err := clitest.RunWithStreams(t, "apply -o json --yes")
	if err != nil || !json.Valid([]byte(stdout)) {
		t.Fatalf("output = %q, %v; want JSON", stdout, err)
	}

	write(1, 2)
	if out := clitest.MustRun(t, "apply", "--yes"); strings.Contains(out, "warning") {
		t.Errorf("a plan that keeps the container warns:\n%s", out)
	}

	c.Start("wiki", 1, "n1")
	write(2, 2)
	_, stderr, _ := clitest.RunWithStreams(t, "apply -o json --dry-run")
	clitest.WantText(t, stderr, database)

	fmt.Fprintln(clitest.OpenPseudoTerminal(t), "n")
	out, err = clitest.Run(t, "apply")
	clitest.WantError(t, err, "nothing was done")
	clitest.WantText(t, lastParagraph(out), database, "and mount that Apply these changes?")
}
