package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testutil"
)

const dockerVolumeFile = `name: %s
services: {db: {image: 'db:1', volumes: ['db_data:/data']}}
volumes: {db_data: %s}`

func TestPlanWarnsOfAnotherPostgresVersion(t *testing.T) {
	c := newVolumeCluster(t)
	listDockerVolumes(t, "")
	write := func(tag, volume string) {
		writeTestFile(t, "compose.yaml", fmt.Sprintf("name: shop\nvolumes: {%s: }\n"+
			"services: {db: {image: 'postgres:%s', volumes: ['%[1]s:/var/lib/postgresql/data']}}", volume, tag))
	}
	write("15", "data")
	mustRun(t, "apply")
	c.start("db", 1, "n1")
	c.endRollouts(fsm.Good, "db")
	write("17", "data")
	stdout, stderr, err := runWithStreams(t, "apply --dry-run -o json")
	if err != nil || !json.Valid([]byte(stdout)) {
		t.Fatalf("output = %q, %v; want JSON", stdout, err)
	}
	wantText(t, stderr, "warning: service db changes from PostgreSQL 15 to 17", "docs/postgres-upgrade.md")
	write("17", "data17")
	if out := mustRun(t, "apply", "--yes"); strings.Contains(out, "PostgreSQL") {
		t.Errorf("a new volume causes the warning:\n%s", out)
	}
	c.endRollouts(fsm.Good, "db")
	c.removeContainers("db")
	mustRun(t, "volume", "rm", "--yes", "data", "-p", "shop") // as in the guide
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
func followImportAdvice(c *volumeCluster, out string, archive func(command string) []byte) {
	c.t.Helper()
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
			if out, err := c.withInput(input, strings.ReplaceAll(command, "-p ''", "--project=")); err != nil {
				c.t.Fatalf("%s: %v\n%s", command, err, out)
			}
		}
	}
}

func wantImportedFile(c *volumeCluster, service string) {
	c.t.Helper()
	sv, _ := c.View().Service(service)
	records := c.View().VolumesOf(sv.Spec, 1)
	if len(records) != 1 || records[0].Node == "" || c.readFile(records[0].Node, records[0].Key, "f") != "x" {
		c.t.Errorf("volumes of %s = %+v, want one with the imported file", service, records)
	}
}

func TestAdviceImportsADockerVolume(t *testing.T) {
	dir := t.TempDir()
	writeTestFile(t, filepath.Join(dir, "f"), "x")
	archive, err := exec.Command("tar", "-C", dir, "-c", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, first := range []string{"--dry-run", "--yes"} {
		for _, project := range []string{"open", "isolated", "separated", "scoped"} {
			t.Run(first+" "+project, func(t *testing.T) {
				c := newVolumeCluster(t)
				listDockerVolumes(t, "other_db_data staging_db_data")
				writeTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "staging", ""))
				service := "staging-db"
				switch project {
				case "open":
					service = "db"
				case "isolated":
					mustRun(t, "project", "create", "staging")
				case "separated":
					mustRun(t, "apply", "-p", "shop")
				case "scoped":
					serveScopedUser(t, c, func(*api.Backend) {})
				}
				out := mustRun(t, "apply", "--separate", first)
				wantText(t, out, "although the local Docker has volume staging_db_data")
				if strings.Contains(out, "after the apply") {
					mustRun(t, "apply", "--separate")
				}
				followImportAdvice(c, out, func(string) []byte { return archive })
				if out := mustRun(t, "apply", "--separate"); strings.Contains(out, "local Docker") {
					t.Errorf("the warning is repeated after the import:\n%s", out)
				}
				wantImportedFile(c, service)
			})
		}
	}
}

func TestDockerVolumeIsFoundByItsComposeName(t *testing.T) {
	newVolumeCluster(t)
	listDockerVolumes(t, "db_data db-data other_db_data shop_Old.data legacy_data")
	for declaration, want := range map[string]string{
		"": "", "{name: absent}": "", "{name: legacy_data}": "legacy_data", "{external: true}": "db_data",
		"{name: shop_Old.data}": "shop_Old.data", "{name: legacy_data, x-orch: {scope: node}}": "",
	} {
		writeTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "shop", declaration))
		_, rest, _ := strings.Cut(mustRun(t, "apply", "--dry-run"), "local Docker has volume ")
		if got, _, _ := strings.Cut(rest, "\n"); got != want {
			t.Errorf("db_data: %s: Docker's volume = %q, want %q", declaration, got, want)
		}
	}
}

func TestTerminalAsksBeforeStartingWithoutDockersData(t *testing.T) {
	c := newVolumeCluster(t)
	listDockerVolumes(t, "shop_db_data")
	writeTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "shop", ""))
	fmt.Fprintln(openPseudoTerminal(t), "n")
	out, err := runCLI(t, "apply")
	wantError(t, err, "nothing was done")
	wantText(t, out, "before you apply", "Start without Docker's data?")
	wantServiceExists(t, c, "db", false)
	if out := mustRun(t, "apply", "--start-empty"); strings.Contains(out, "local Docker") {
		t.Errorf("--start-empty warns:\n%s", out)
	}
}

func TestAdviceImportsARealDockerVolume(t *testing.T) {
	testutil.SlowTier(t)
	if exec.Command("docker", "version").Run() != nil {
		t.Skip("needs a Docker Engine")
	}
	c := newVolumeCluster(t)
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
	writeTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, name, ""))
	followImportAdvice(c, mustRun(t, "apply", "--dry-run"), func(command string) []byte {
		return sh(strings.Replace(command, "busybox", name, 1))
	})
	mustRun(t, "apply")
	wantImportedFile(c, "db")
}

func TestRevokeListsWhatTheUserGranted(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "./n1.sock")
	user := func(name string, role fsm.Role, by string, year int) string {
		return fmt.Sprintf(`{"name":%q,"role":%q,"by":%q,"until":"%d-01-01T00:00:00Z"}`, name, role, by, year)
	}
	serveFixedResponses(t, "n1.sock", map[string]string{"/v1/people/bob": "{}", "/v1/people/ci": "{}",
		"/v1/trust": `{"people":[` + strings.Join([]string{
			user("ann", fsm.RoleAdmin, "root on n1", 2999), user("bob", fsm.RoleAdmin, "bob", 2999),
			user("ci", fsm.RoleDeploy, "bob", 2999), user("dan", fsm.RoleRead, "expired", 2999),
			user("expired", fsm.RoleAdmin, "bob", 2001)}, ",") + "]}"})
	stdout, stderr, err := runWithStreams(t, "revoke bob")
	const want = `warning: bob may have copies of these bundles, which still work; revoke them, or grant them again:
    orchctl revoke ci  # deploy, granted by bob
    orchctl revoke dan  # read, granted by expired
warning: as an admin, bob may have read the join token; replace it:
    orchctl token rotate
`
	if err != nil || stdout != "revoked access for bob\n" || stderr != want {
		t.Errorf("revoke bob = %q, %v, with\n%swant\n%s", stdout, err, stderr, want)
	}
	stdout, _, _ = runWithStreams(t, "revoke bob -o json")
	wantText(t, stdout, `"granted"`, `"ci"`, `"dan"`, `"revoked"`)
	if _, stderr, err = runWithStreams(t, "revoke ci"); err != nil || stderr != "" {
		t.Errorf("revoke ci = %v with %q, want no warning", err, stderr)
	}
}
