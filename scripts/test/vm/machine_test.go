package vm_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// The addresses that the image script gives to the machine.
const (
	nodeAddress   = "10.0.2.15"
	secondAddress = "10.0.2.16"
	ipv6Address   = "2001:db8::15"
)

// The timeouts allow for an emulated processor on a busy host.
const (
	scriptTimeout = 20 * time.Minute
	waitTimeout   = 10 * time.Minute
)

// shell runs bash scripts on the host or in the virtual machine.
type shell struct {
	t       *testing.T
	name    string
	dir     string
	env     []string
	command string // reads the script from standard input
}

func (s shell) try(script string) (stdout, stderr string, err error) {
	ctx := context.Background() // for the scripts of cleanups, which run after the test's context has ended
	if s.t.Context().Err() == nil {
		ctx = testutil.InterruptibleContext(s.t)
	}
	ctx, cancel := context.WithTimeout(ctx, scriptTimeout)
	defer cancel()
	var log strings.Builder
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+s.command)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = s.dir, s.env, &log, 10*time.Second
	cmd.Stdin = strings.NewReader("set -euo pipefail; {\n" + script + "\n} </dev/null")
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), log.String(), err
}

// run runs a script that must succeed and print each of want, and returns its standard output.
func (s shell) run(script string, want ...string) string {
	s.t.Helper()
	stdout, stderr, err := s.try(script)
	s.t.Logf("%s$ %s\n%s%s", s.name, script, stderr, stdout)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(stderr+stdout, text) {
			s.t.Fatalf("the output lacks %q", text)
		}
	}
	return stdout
}

// expect runs a script whose whole standard output must be want.
func (s shell) expect(script, want string) {
	s.t.Helper()
	if got := s.run(script); got != want {
		s.t.Fatalf("output = %q, want %q", got, want)
	}
}

// waitFor repeats a script until it succeeds.
func (s shell) waitFor(script string) {
	s.t.Helper()
	poll(s.t, func() error {
		stdout, stderr, err := s.try(script)
		if err != nil {
			return fmt.Errorf("%s$ %s: %w\n%s%s", s.name, script, err, stderr, stdout)
		}
		s.t.Logf("%s$ %s\n%s", s.name, script, stdout)
		return nil
	})
}

func poll(t *testing.T, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(testutil.InterruptibleContext(t), waitTimeout)
	defer cancel()
	if err := testcluster.Poll(ctx, 2*time.Second, check); err != nil {
		t.Fatal(err)
	}
}

// machine is a virtual machine and the host that manages it. On the host, $HTTP and $SECOND_HTTP
// lead to port 80 of the machine's two IPv4 addresses.
type machine struct {
	t           *testing.T
	host, guest shell
}

func newMachine(t *testing.T, dir string, env []string) machine {
	return machine{t, shell{t, "host", dir, env, "bash"}, shell{t, "vm", dir, env, "ssh vm bash"}}
}

// prepareHost installs the package's orchctl, and an ssh that knows only the virtual machine.
const prepareHost = `mkdir bin dist
cp "$DEB" dist/
dpkg-deb -R "$DEB" package
cp package/usr/bin/orchctl bin/
ssh=$(command -v ssh)
printf '#!/bin/sh\nexec "%s" -F "%s/ssh_config" "$@"\n' "$ssh" "$PWD" >bin/ssh
chmod +x bin/ssh
cat >ssh_config <<END
HostName 127.0.0.1
Port ${SSH#*:}
User root
BatchMode yes
ConnectTimeout 30
ServerAliveInterval 30
IdentitiesOnly yes
IdentityFile "$VM_IMAGE/key"
HostKeyAlias vm
UserKnownHostsFile "$VM_IMAGE/known_hosts"
END`

// boot starts a machine that cannot open connections to the outside. Its disk is discarded at the end.
func boot(t *testing.T, deb string) machine {
	for program, pkg := range map[string]string{"qemu-system-x86_64": "qemu-system-x86", "ssh": "openssh-client", "busybox": "busybox-static", "docker": "docker.io"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is missing: apt install %s", program, pkg)
		}
	}
	image := newMachine(t, ".", nil).host.run("./image")
	dir := t.TempDir()
	var forwarded [3]string
	for i := range forwarded {
		forwarded[i] = fmt.Sprint("127.0.0.1:", testutil.ReservePort())
	}
	if err := os.CopyFS(filepath.Join(dir, "app"), os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	m := newMachine(t, dir, append(os.Environ(), "PATH="+dir+"/bin:"+os.Getenv("PATH"), "no_proxy=*",
		"XDG_CONFIG_HOME="+dir, "ORCH_ADDR=", "ORCH_CONTEXT=", "ORCH_PROJECT=", "VM_IMAGE="+image, "DEB="+deb,
		"SSH="+forwarded[0], "HTTP="+forwarded[1], "SECOND_HTTP="+forwarded[2]))
	m.host.run(prepareHost)

	// qemu uses the first accelerator that opens. On a busy host, two cores would mostly wait for each other.
	accelerator := cmp.Or(os.Getenv("ORCH_TEST_QEMU_ACCEL"), "kvm")
	qemu := exec.Command("qemu-system-x86_64", "-accel", accelerator, "-accel", "tcg", "-smp", "1", "-m", "2048",
		"-display", "none", "-serial", "file:"+dir+"/console", "-drive", "file=disk,format=raw,if=virtio,snapshot=on",
		"-kernel", "kernel", "-initrd", "initrd", "-append", "root=/dev/vda rw console=ttyS0 mitigations=off init_on_alloc=0",
		"-nic", fmt.Sprintf("user,model=virtio-net-pci,restrict=on,hostfwd=tcp:%s-%s:22,hostfwd=tcp:%s-%s:80,hostfwd=tcp:%s-%s:80",
			forwarded[0], nodeAddress, forwarded[1], nodeAddress, forwarded[2], secondAddress))
	qemu.Dir, qemu.Stderr = image, t.Output()
	wait, err := testutil.Start(qemu)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _, _ := m.host.try("tail -n 30 console; ssh vm journalctl -n 200 -u 'orchd*' -u docker")
			t.Logf("the console and the journal:\n%s", logs)
		}
		qemu.Process.Kill()
		wait()
	})
	m.guest.waitFor("systemctl is-system-running --wait")
	return m
}
