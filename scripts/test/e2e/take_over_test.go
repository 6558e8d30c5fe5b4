package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// These scripts run in main_db. /declared is a VOLUME of its image.
const (
	createFiles = `chown 7:8 /empty; for d in /data /anonymous /declared /thumbnails; do cd $d; mkdir f; echo $d >f/file
		ln f/file f/hard; ln -s /missing f/link; mkfifo f/fifo; chown -hR 1000:50 f; chmod 4750 f/file; chmod 2770 f
		chown 70:71 .; chmod 751 .; done`
	describeFiles = `cat /version; stat -c '%u:%g %a' /empty; for d in /data /anonymous /declared /thumbnails; do
		stat -c '%n %u:%g %a' $d $d/f; stat -c '%N %F %u:%g %a %h %Y' $d/f/*; cat $d/f/file; done`
)

// The states of the old containers web and main_db.
const (
	oldRunning = "true always true unless-stopped"
	oldStopped = "false no false no"
)

// oldApplication is testdata/take-over, running under Compose beside a cluster.
type oldApplication struct {
	*cluster
	project       *composeProject
	name, web, db string
	addr          string // set by logIn
	files         string // the output of describeFiles
}

func TestTakeOver(t *testing.T) {
	runParallel(t)
	a := startOldApplication(t, composeV2(t), 1)
	a.checkPlan()
	a.checkRefusedMounts()
	a.interrupt("step 4", "ps", func(p *os.Process) { p.Signal(os.Interrupt) }, "were started again")
	a.expectOld(oldRunning)
	_, err := a.project.run(a.ctx, a.orchctl("apply", "--yes")...) // it would start on the outdated copies
	a.expectIn(fmt.Sprint(err), "an unfinished take-over", "orchctl volume rm")
	a.expectNoServices()
	a.followWayBack(a.finish())
}

func TestTakeOverAfterFailures(t *testing.T) {
	skipUnlessTakeOverProof(t)
	runParallel(t)
	a := startOldApplication(t, composeV2(t), 1)

	other := a.name + "-other"
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rm", "-f", other) })
	a.run("docker", "run", "-d", "--name", other, "--network=none", "-v", a.name+"_db_data:/d", a.image, "sleep", "999")
	a.expectRefusal(other+" also uses", "--yes")
	a.run("docker", "rm", "-f", other)

	a.run("truncate", "-s", "8T", "uploads/huge")
	a.expectRefusal("does not fit", "--yes")
	a.run("rm", "uploads/huge")

	a.interrupt("step 3", "stop", func(*os.Process) { a.run("mv", "uploads", "gone") },
		"orchctl: import directory", "were started again")
	a.expectOld(oldRunning)
	a.run("sh", "-c", "rm -r uploads && mv gone uploads") // Docker has created it again

	a.interrupt("step 3", "stop", func(p *os.Process) { p.Signal(os.Interrupt) }, "were started again")
	a.expectOld(oldRunning)
	a.interrupt("step 4", "ps", func(*os.Process) { a.run("docker", "start", a.db) }, "another program has started")
	a.expectOld(oldRunning)

	a.kill("", "info")
	a.kill("step 2", "build")
	a.expectOld(oldRunning)
	a.kill("step 3", "stop")
	a.kill("step 4", "ps")
	a.expectOld(oldStopped)
	a.expectNoServices()

	// Docker no longer knows that they were running.
	a.interrupt("step 4", "ps", func(p *os.Process) { p.Signal(os.Interrupt) }, "were started again")
	a.expectOld(oldRunning)

	a.kill("step 5", "ps")
	a.run(a.orchctl("exec", "main-db", "--", "touch", "/data/new")...)
	a.run(a.orchctl("service", "rm", "web", "--yes")...) // as if the kill had come between the two services
	out := a.finish()
	if strings.Contains(out, "would be built") {
		t.Error("the plan has a build, want none in a repeat of step 5")
	}
	a.run(a.orchctl("exec", "main-db", "--", "cat", "/data/new")...)
	a.followWayBack(out)
}

func TestTakeOverFromComposeV1(t *testing.T) {
	skipUnlessTakeOverProof(t)
	runParallel(t)
	if version, _ := exec.Command("docker-compose", "version", "--short").Output(); !strings.HasPrefix(string(version), "1.") {
		testutil.Missing(t, "needs Compose v1 (apt-get install docker-compose, on Debian 12)")
	}
	a := startOldApplication(t, "docker-compose", 3)
	a.ctl("project", "create", a.name) // so its names differ from the file's
	a.ctl("project", "set", a.name, "--port", strings.TrimSpace(a.run("printenv", "PORT")))
	a.logIn("deployer", "deploy")
	a.expectRefusal("needs the role of an import", "--yes")
	a.logIn("owner", "admin", "--project", a.name)
	a.checkPlan()
	a.kill("step 4", "ps")
	a.followWayBack(a.finish())
}

func skipUnlessTakeOverProof(t *testing.T) {
	if os.Getenv("TAKE_OVER") == "" {
		testutil.NotApplicable(t, "belongs to make release-check")
	}
}

func composeV2(t *testing.T) string {
	busyboxImage(t) // it skips the test if a program is missing
	programs := debian13Programs(t)
	return filepath.Join(programs, "docker-compose")
}

func startOldApplication(t *testing.T, compose string, nodes int) *oldApplication {
	a := &oldApplication{cluster: newVolumeCluster(t, nodes, busyboxImage(t)), name: fmt.Sprintf("old%08x", rand.Uint32())}
	dir, dbImage := filepath.Join(t.TempDir(), a.name), a.name+"-db"
	a.project = &composeProject{t: t, dir: dir, env: append(os.Environ(), "IMAGE="+a.image, "DB_IMAGE="+dbImage,
		"GREETING=hello", fmt.Sprint("PORT=", testutil.ReservePort()), "XDG_STATE_HOME="+t.TempDir())}
	a.must(os.CopyFS(dir, os.DirFS("testdata/take-over")))
	a.must(os.MkdirAll(filepath.Join(dir, "uploads/thumbnails"), 0o755))
	a.must(os.WriteFile(filepath.Join(dir, "uploads/photo"), []byte("a photo\n"), 0o644))
	t.Cleanup(func() {
		if _, err := a.project.run(context.Background(), compose, "down", "--volumes"); err != nil {
			t.Error(err)
		}
		testcluster.Docker(context.Background(), "rmi", "-f", dbImage, dbImage+":old")
		removeBuiltImages(a.name+"-web", a.name+"_web")
	})
	a.run("sh", "-c", `printf 'FROM %s\nRUN echo %s >/version\nVOLUME /declared\n' "$IMAGE" "$DB_IMAGE" |
		docker build --network=none -t "$DB_IMAGE" -t "$DB_IMAGE:old" -`)
	a.run(compose, "up", "--detach")
	a.run("docker", "tag", a.image, dbImage) // the tag moves on, as after a pull
	a.web = strings.TrimSpace(a.run(compose, "ps", "-q", "web"))
	a.db = strings.TrimSpace(a.run(compose, "ps", "-q", "main_db"))
	a.files = a.run("docker", "exec", a.db, "sh", "-ec", createFiles+"\n"+describeFiles)
	return a
}

func (a *oldApplication) run(command ...string) string {
	a.t.Helper()
	out, err := a.project.run(a.ctx, command...)
	a.must(err)
	return out
}

func (a *oldApplication) orchctl(args ...string) []string {
	return append([]string{filepath.Join(binaries.Dir, "orchctl"), "--addr", cmp.Or(a.addr, a.via.Socket)}, args...)
}

func (a *oldApplication) logIn(name, role string, flags ...string) {
	user := grantAndLogIn(a.t, a.ctx, a.via, name, role, flags...)
	a.project.env = append(a.project.env, "XDG_CONFIG_HOME="+user.home)
	a.addr = a.Nodes[1].IP + ":7480"
}

func (a *oldApplication) takeOver(flags ...string) []string {
	return append(a.orchctl("apply", "--take-over"), flags...)
}

func (a *oldApplication) expectIn(out string, texts ...string) {
	a.t.Helper()
	a.t.Log(out)
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			a.t.Fatalf("the output lacks %q", text)
		}
	}
}

func (a *oldApplication) expectRefusal(text string, flags ...string) {
	a.t.Helper()
	_, err := a.project.run(a.ctx, a.takeOver(flags...)...)
	a.expectIn(fmt.Sprint(err), text)
	a.expectOld(oldRunning)
}

func (a *oldApplication) expectOld(want string) {
	a.t.Helper()
	out := a.run("docker", "inspect", "-f", "{{.State.Running}} {{.HostConfig.RestartPolicy.Name}}", a.web, a.db)
	if got := strings.Join(strings.Fields(out), " "); got != want {
		a.t.Fatalf("whether the old containers run, and their restart policies = %q, want %q", got, want)
	}
}

func (a *oldApplication) client() *api.Client {
	client := api.NewClient(a.via.Socket, nil)
	a.t.Cleanup(client.Close)
	return client
}

func (a *oldApplication) expectNoServices() {
	a.t.Helper()
	if owners, err := a.client().Owners(a.ctx); err != nil || len(owners.Services) > 0 {
		a.t.Fatalf("services = %v, %v, want none", owners.Services, err)
	}
}

func (a *oldApplication) checkPlan() {
	plan := a.run(append([]string{"env", "GREETING=changed"}, a.takeOver("--dry-run")...)...)
	a.expectIn(plan, "import Docker volume "+a.name+"_db_data", "(/anonymous)", "(/declared)",
		"import directory "+a.project.dir+"/uploads,", "1: GREETING", "Watchtower")
	a.expectRefusal("pass --yes")
	a.expectNoServices()
	for _, list := range []string{a.ctl("volume", "ls", "-o", "json"), a.ctl("images", "-o", "json")} {
		if strings.TrimSpace(list) != "[]" {
			a.t.Fatalf("the cluster has %s, want no volume or image", list)
		}
	}
}

// checkRefusedMounts expects the whole plan, although two mounts cannot move.
func (a *oldApplication) checkRefusedMounts() {
	override := fmt.Appendf(nil, "services: {web: {volumes: ['./repo.fossil:/repo', '%s:/host']}}", a.t.TempDir())
	a.must(os.WriteFile(filepath.Join(a.project.dir, "mounts.yaml"), override, 0o600))
	a.must(os.WriteFile(filepath.Join(a.project.dir, "repo.fossil"), []byte("SQLite format 3\x00"), 0o600))

	out, err := a.project.run(a.ctx, a.takeOver("-f", "compose.yaml", "-f", "mounts.yaml", "--yes")...)

	a.expectIn(fmt.Sprint(out, err), "import Docker volume", "repo.fossil holds data", "no node allows mounting")
	a.expectOld(oldRunning)
	a.expectNoServices()
}

// interrupt calls disturb when a take-over has printed step and then calls a docker command. The take-over must fail.
func (a *oldApplication) interrupt(step, dockerCommand string, disturb func(*os.Process), texts ...string) {
	a.t.Helper()
	dir := a.t.TempDir()
	output, err := os.Create(filepath.Join(dir, "output"))
	a.must(err)
	defer output.Close()
	printed := func() string { content, _ := os.ReadFile(output.Name()); return string(content) }
	args := a.takeOver("--yes")
	cmd := exec.CommandContext(a.ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = a.project.dir, output, output
	cmd.Env = append(slices.Clone(a.project.env), "PATH="+a.project.dir+":"+os.Getenv("PATH"),
		"HOLD_DIR="+dir, "HOLD_AFTER="+step, "HOLD_COMMAND="+dockerCommand)
	a.must(cmd.Start())
	held := filepath.Join(dir, "held")
	a.await("docker "+dockerCommand+" in "+step, func() error {
		if _, err := os.Stat(held); err != nil {
			return errors.New(printed())
		}
		return nil
	})
	disturb(cmd.Process)
	a.must(os.Remove(held))
	if cmd.Wait() == nil {
		a.t.Fatalf("the take-over succeeded, want a failure:\n%s", printed())
	}
	a.expectIn(printed(), texts...)
}

// kill leaves the lock of the project behind, so the next take-over waits for half a minute.
func (a *oldApplication) kill(step, dockerCommand string) {
	a.t.Helper()
	a.interrupt(step, dockerCommand, func(p *os.Process) { p.Kill() })
}

// finish runs a take-over to its end, and compares the new application with the old one.
func (a *oldApplication) finish() string {
	out := a.run(a.takeOver("--yes")...)
	a.expectIn(out, "web is live at")
	a.expectOld(oldStopped)
	a.expectIn(a.ctl("project", "ls"), a.name+" isolated")
	a.run(a.orchctl("exec", "main-db", "--", "wget", "-qO-", "http://web:3000/photo")...)
	if got := a.run(a.orchctl("exec", "main-db", "--", "sh", "-ec", describeFiles)...); got != a.files {
		a.t.Errorf("files under orch:\n%s\nwant those under Compose:\n%s", got, a.files)
	}
	a.expectIn(a.run(a.orchctl("exec", "web", "--", "cat", "/uploads/photo", "/uploads/thumbnails/f/file")...),
		"a photo /thumbnails")
	oldLog := a.run("sh", "-c", "docker cp "+a.db+":/data/log - | tar -xO")
	newLog := a.run(a.orchctl("exec", "main-db", "--", "cat", "/data/log")...)
	if !strings.HasSuffix(oldLog, "stopped\n") || !strings.HasPrefix(newLog, oldLog) {
		a.t.Errorf("writes under orch = %q, want them to continue %q after a clean stop", newLog, oldLog)
	}
	a.expectIn(a.run(a.orchctl("apply", "--dry-run")...), "main-db: nothing changes")
	return out
}

func (a *oldApplication) followWayBack(out string) {
	_, rest, _ := strings.Cut(out, "To return to Compose")
	_, script, _ := strings.Cut(strings.TrimSpace(rest), "\n")
	for line := range strings.Lines(script) {
		if program := strings.Fields(line)[0]; program != "orchctl" && program != "docker" {
			a.t.Fatalf("the way back has the unexpected command %q", line)
		}
	}
	a.expectIn(script, "--addr '"+cmp.Or(a.addr, a.via.Socket)+"' &&") // it must not reach another cluster
	a.run("env", "PATH="+binaries.Dir+":"+os.Getenv("PATH"), "sh", "-c", script)
	a.expectNoServices()
	if got := a.run("docker", "exec", a.db, "sh", "-ec", describeFiles); got != a.files {
		a.t.Errorf("files after the way back:\n%s\nwant:\n%s", got, a.files)
	}
	a.expectRefusal("already has data in the cluster", "--yes") // the cluster has writes that Compose lacks
	volumes, err := a.client().Volumes(a.ctx, false)
	a.must(err)
	options := api.ImportOptions{TakeOver: fsm.TakeOver{Project: a.name}}
	if _, err := a.client().ImportVolume(a.ctx, volumes[0].Name, options, nil); !errors.Is(err, fsm.ErrVolumeConflict) {
		a.t.Errorf("a take-over's import into a volume that was mounted: %v, want a conflict", err)
	}
}
