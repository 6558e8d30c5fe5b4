// Command lab creates and removes three local machines that are set up as in deploy/aws, without
// using AWS. It implements `make lab`, `make lab-bare` and `make lab-down`.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"orch/scripts/test/machines"
)

// labName is the name of the interactive lab. Tests use other names.
const labName = "lab"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout io.Writer) error {
	switch {
	case len(args) == 2 && args[0] == "up":
		return up(ctx, args[1], stdout)
	case len(args) == 2 && args[0] == "bare":
		return upBare(ctx, args[1], stdout)
	case len(args) == 2 && args[0] == "cut":
		return cutPower(ctx, args[1])
	case len(args) == 1 && args[0] == "down":
		return machines.Down(ctx, labName)
	}
	return errors.New("usage: lab up PACKAGE.deb | lab bare PACKAGE.deb | lab cut MACHINE | lab down")
}

func cutPower(ctx context.Context, name string) error {
	l, err := machines.Find(ctx, labName)
	if err != nil {
		return err
	}
	for _, m := range l.Machines {
		if m.Name == name {
			return m.Kill(ctx)
		}
	}
	return fmt.Errorf("no machine %q is running; expected a name such as %s-n1", name, labName)
}

// bootTimeout is twice the time of the first boot, including the image build, on two busy cores.
const bootTimeout = 25 * time.Minute

func upBare(ctx context.Context, deb string, stdout io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	l, err := machines.UpBare(ctx, labName, ".", deb, 3)
	if errors.Is(err, machines.ErrExists) {
		return fmt.Errorf("%w: run 'make lab-down' to remove it", err)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Try:\n\n  docker exec -it %s orchctl setup root@n1 admin@n2 root@n3\n\nRun 'make lab-down' to remove the machines.\n", l.Client)
	return nil
}

func up(ctx context.Context, deb string, stdout io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	fmt.Fprintln(stdout, "The first run builds the machine image, which takes a few minutes.")
	l, err := machines.Up(ctx, labName, ".", deb, 3)
	if errors.Is(err, machines.ErrExists) {
		return fmt.Errorf("%w: run 'make lab-down' to remove it", err)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(stdout, "Booting three machines and forming a cluster …")
	err = l.WaitForCluster(ctx)
	if err == nil {
		for _, m := range l.Machines {
			fmt.Fprintf(stdout, "  %s  %s  %s\n", m.Name, m.IP, m.Instance)
		}
		fmt.Fprintln(stdout, "Building and starting acts, the photo service …")
		err = l.WaitForService(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s\nThe machines are still running; run 'make lab-down' to remove them", err,
			l.Machines[0].Log(context.WithoutCancel(ctx)))
	}
	first, last := l.Machines[0], l.Machines[len(l.Machines)-1]
	fmt.Fprintf(stdout, `
Try the cluster as a client, as an admin, and in a browser on this machine:

  docker exec %[1]s curl -s http://%[2]s/
  docker exec %[3]s orchctl ps
  chromium --host-resolver-rules='MAP %[2]s %[4]s' http://%[2]s/

As root, cut the power. Choose a machine that does not run acts (see 'ps'), whose data is on one disk.
After half a minute, DNS no longer returns that machine:

  go run ./scripts/test/machines/lab cut %[5]s    # 'docker start %[5]s' boots it
  docker exec %[3]s orchctl nodes
  docker exec %[1]s getent ahostsv4 %[2]s

Run 'make lab-down' to remove the machines.
`, l.Client, machines.Domain, first.Name, first.IP, last.Name)
	return nil
}
