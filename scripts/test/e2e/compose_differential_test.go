package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// TestSameAsCompose runs each project in testdata/compose under Docker Compose and under orch. The
// project's observe.sh runs in the service that is named like the project, and must print the same
// under both. So must the ports that it publishes.
func TestSameAsCompose(t *testing.T) {
	runParallel(t)
	image := busyboxImage(t)
	programs := debian13Programs(t)
	c := newVolumeCluster(t, 3, image)
	t.Run("commands", func(t *testing.T) { compareCommands(t, c, image, filepath.Join(programs, "docker-compose")) })
	t.Run("mount times", func(t *testing.T) { compareMountTimes(t, c, image, filepath.Join(programs, "docker-compose")) })

	sources, err := os.ReadDir("testdata/compose")
	c.must(err)
	for _, source := range sources {
		t.Run(source.Name(), func(t *testing.T) {
			p := newComposeProject(t, source.Name(), image)
			want := p.observeUnderCompose(c.ctx, filepath.Join(programs, "docker-compose"), c.via.IP)
			t.Logf("under Compose:\n%s", want)

			p.restoreFiles()
			orchctl := []string{filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket}
			if out, err := p.run(c.ctx, append(orchctl, "apply", "--yes", "--import-data", "--wait", "0")...); err != nil {
				t.Fatal(err, out)
			}
			for _, n := range c.Nodes {
				err := testcluster.Poll(stepContext(t, c.ctx, 30*time.Second), 200*time.Millisecond, func() error {
					got, err := p.observe(c.ctx, n.IP, append(orchctl, "exec", p.service, "--"))
					if err == nil && got != want {
						err = fmt.Errorf("under orch:\n%s", got)
					}
					return err
				})
				if err != nil {
					t.Fatalf("through %s: %v", n.ID, err)
				}
			}
			plan, err := p.run(c.ctx, append(orchctl, "apply", "--yes", "--wait", "0")...)
			if err != nil || !strings.Contains(plan, "nothing changes") || strings.Contains(plan, " applied") {
				t.Errorf("applying the unchanged project again: %v, want no change\n%s", err, plan)
			}
		})
	}
	compareRestarts(t, c, image, filepath.Join(programs, "docker-compose"))
}

// debian13Programs returns the directory that has Debian 13's Docker Compose.
func debian13Programs(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		testutil.Missing(t, "needs mmdebstrap (apt-get install mmdebstrap)")
	}

	programs, err := testutil.Debian13Programs(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return programs
}

// busyboxImage builds the image of testdata/busybox.sh.
func busyboxImage(t *testing.T) string {
	t.Helper()
	_, err := os.Stat("/usr/share/doc/busybox-static")
	if err != nil || binaries.Engine != "docker" || os.Getuid() != 0 {
		testutil.Missing(t, "needs root, a Docker Engine and BusyBox (apt-get install busybox-static)")
	}
	return sharedImage(t, "busybox", func(dir, image string) error {
		return runBuild(".", "sh", "testdata/busybox.sh", dir, image)
	})
}

// composeProject is a copy of a directory in testdata/compose.
type composeProject struct {
	t       *testing.T
	service string
	dir     string
	env     []string
	ports   []string // PORT_1 is published on all addresses, and PORT_2 on 127.0.0.1
}

func newComposeProject(t *testing.T, name, image string) *composeProject {
	t.Helper()
	project := fmt.Sprintf("%s%08x", name, rand.Uint32())
	p := &composeProject{t: t, service: name, dir: filepath.Join(t.TempDir(), project), env: append(os.Environ(), "IMAGE="+image)}
	p.restoreFiles()
	t.Cleanup(func() { removeBuiltImages(project + "-" + name) }) // if it was built
	for i := 1; strings.Contains(p.read("compose.yaml"), fmt.Sprintf("${PORT_%d}", i)); i++ {
		p.ports = append(p.ports, strconv.Itoa(testutil.ReservePort()))
		p.env = append(p.env, fmt.Sprintf("PORT_%d=%s", i, p.ports[i-1]))
	}
	return p
}

// restoreFiles undoes what containers wrote to the directory, and adds a configuration file that is
// too large for the Raft log.
func (p *composeProject) restoreFiles() {
	p.t.Helper()
	if err := errors.Join(os.RemoveAll(p.dir), os.CopyFS(p.dir, os.DirFS(filepath.Join("testdata/compose", p.service)))); err != nil {
		p.t.Fatal(err)
	}
	p.prepareFiles()
	if p.service != "files" {
		return
	}
	if err := os.WriteFile(filepath.Join(p.dir, "conf.d/large.conf"), []byte(strings.Repeat("deny 192.0.2.1\n", 20000)), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

func (p *composeProject) read(name string) string {
	p.t.Helper()
	content, err := os.ReadFile(filepath.Join(p.dir, name))
	if err != nil {
		p.t.Fatal(err)
	}
	return string(content)
}

// run runs a command in the project's directory, and returns its standard output.
func (p *composeProject) run(ctx context.Context, command ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = p.dir, p.env, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", filepath.Base(command[0]), err, out, &stderr)
	}
	return string(out), err
}

func (p *composeProject) observeUnderCompose(ctx context.Context, compose, host string) (seen string) {
	p.t.Helper()
	defer func() {
		if _, err := p.run(context.WithoutCancel(ctx), compose, "down", "--volumes", "--rmi", "local"); err != nil {
			p.t.Error(err)
		}
	}()
	if _, err := p.run(ctx, compose, "up", "--detach"); err != nil {
		p.t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(p.t, ctx, 30*time.Second), 200*time.Millisecond, func() (err error) {
		seen, err = p.observe(ctx, host, []string{compose, "exec", "-T", p.service})
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return seen
}

// observe returns the output of observe.sh, which fails until the project is up, and what the
// published ports respond.
func (p *composeProject) observe(ctx context.Context, host string, execCommand []string) (string, error) {
	seen, err := p.run(ctx, append(execCommand, "sh", "-ec", p.read("observe.sh"))...)
	if err != nil || len(p.ports) == 0 {
		return seen, err
	}
	for _, address := range []string{host + ":" + p.ports[0], "127.0.0.1:" + p.ports[1]} {
		greeting, err := readGreeting(address)
		if greeting == "" {
			return "", fmt.Errorf("%s sent nothing: %v", address, err)
		}
		seen += greeting
	}
	_, err = readGreeting(host + ":" + p.ports[1])
	return seen + fmt.Sprintf("the loopback port is closed on other addresses: %t\n", err != nil), nil
}

func readGreeting(address string) (string, error) {
	conn, err := net.DialTimeout("tcp", address, 10*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	greeting, err := io.ReadAll(conn)
	return string(greeting), err
}
