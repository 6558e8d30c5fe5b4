// Command lab makes three machines as deploy/aws does, without AWS, and removes them:
// `make lab` and `make lab-down`.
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

	"orch/scripts/machines"
)

// labName of the lab that people make. Tests have others beside it.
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
	case len(args) == 1 && args[0] == "down":
		return machines.Down(ctx, labName)
	}
	return errors.New("usage: lab up PACKAGE.deb | lab down")
}

// bootTimeout is twice what the first lab takes, with its image, on two busy cores.
const bootTimeout = 25 * time.Minute

func up(ctx context.Context, deb string, stdout io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	fmt.Fprintln(stdout, "The first time this makes the machines' image, which takes some minutes.")
	l, err := machines.Up(ctx, labName, ".", deb, 3)
	if errors.Is(err, machines.ErrExists) {
		return fmt.Errorf("%w: 'make lab-down' removes it", err)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(stdout, "Three machines boot, and make one cluster …")
	err = l.WaitForCluster(ctx)
	if err == nil {
		for _, m := range l.Machines {
			fmt.Fprintf(stdout, "  %s  %s  %s\n", m.Name, m.IP, m.Instance)
		}
		fmt.Fprintln(stdout, "The leader builds acts, the photo service, and runs it …")
		err = l.WaitForService(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s\nThe machines are left as they are; 'make lab-down' removes them", err, l.Machines[0].Log(context.WithoutCancel(ctx)))
	}
	first, last := l.Machines[0], l.Machines[len(l.Machines)-1]
	fmt.Fprintf(stdout, `
As a client, as an admin, and in a browser of this machine:

  docker exec %[1]s curl -s http://%[2]s/
  docker exec %[3]s orchctl ps
  chromium --host-resolver-rules='MAP %[2]s %[4]s' http://%[2]s/

A power cut; better where 'ps' has no acts, whose data are on one machine. Half a minute later the name has left it out:

  docker kill %[5]s      # 'docker start %[5]s' boots it
  docker exec %[3]s orchctl nodes
  docker exec %[1]s getent ahostsv4 %[2]s

And 'make lab-down'.
`, l.Client, machines.Domain, first.Name, first.IP, last.Name)
	return nil
}
