// Command with-engine runs a command against a temporary Docker Engine of Debian 13, or of another suite:
//
//	go run ./scripts/run/with-engine -debian testing -store containerd go test -count=1 ./agent/runner/engine
//
// The command finds the engine in DOCKER_HOST, and further engines that it starts through
// package testutil are of the same kind. Its tests include the slow tier.
// It needs root, and leaves this machine's engine and firewall alone.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"orch/scripts/testkit/testutil"
)

func main() {
	store := flag.String("store", string(testutil.ContainerdStore), "image store: containerd or classic")
	suite := flag.String("debian", "", "use the Docker of this Debian `suite`, such as testing, instead of Debian 13's")
	flag.Parse()
	if err := run(testutil.EngineKind(*store), *suite, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "with-engine:", err)
		os.Exit(1)
	}
}

func run(kind testutil.EngineKind, suite string, command []string) (err error) {
	if len(command) == 0 {
		return errors.New("no command given; usage: with-engine [-debian SUITE] [-store STORE] COMMAND [ARGUMENT...]")
	}
	if os.Getuid() != 0 {
		return errors.New("starting a Docker Engine needs root")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if suite != "" {
		if err := selectSuite(ctx, suite); err != nil {
			return err
		}
	}
	e, err := testutil.StartTemporaryEngine(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.Stop()) }()
	info, err := e.Docker(ctx, "info", "--format", "Docker {{.ServerVersion}}, {{.Driver}}, {{.DriverStatus}}")
	if err != nil {
		return err
	}
	// An engine that ignored its configuration would let the tests pass on the wrong store.
	if strings.Contains(info, "io.containerd.snapshotter") != (kind == testutil.ContainerdStore) {
		return fmt.Errorf("the engine does not use the %s store: %s", kind, info)
	}
	fmt.Fprintf(os.Stderr, "with-engine: %s at %s\n", info, e.Host)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = append(os.Environ(), "DOCKER_HOST="+e.Host, testutil.EngineVariable+"="+string(kind),
		testutil.SlowVariable+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

// selectSuite makes this process and the command start their engines from the programs of a Debian suite.
func selectSuite(ctx context.Context, suite string) error {
	dir, err := testutil.DebianPrograms(ctx, suite)
	if err != nil {
		return err
	}
	return os.Setenv(testutil.ProgramsVariable, dir)
}
