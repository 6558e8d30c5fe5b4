package docker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Killing a command together with its children reparents those to PID 1 of the container. An init
// process reaps them. Any other program leaves them as zombies or, like PostgreSQL, mistakes them
// for its own crashed workers and restarts. So without an init process, each child has to be reaped
// by its own parent.

const (
	// reapTimeout is how long the processes of a command get to reap their children.
	reapTimeout = 3 * time.Second
	// killExecTimeout limits all the engine calls needed to kill a command.
	killExecTimeout = reapTimeout + queryTimeout
)

// runningExec is a command in a container. It leads a process group.
type runningExec struct {
	cli             *client.Client
	container, user string
	pid, pidInside  int
}

// killExec kills a command. The engine has no API for that, but it reports the command's host PID.
func (d *Engine) killExec(cli *client.Client, id, exec, user string) error {
	ctx, cancel := context.WithTimeout(context.Background(), killExecTimeout)
	defer cancel()

	i, err := cli.ContainerExecInspect(ctx, exec)
	for deadline := time.Now().Add(execStartTimeout); err == nil && i.Pid == 0 && i.ExitCode == 0; { // it is about to start
		if time.Now().After(deadline) {
			return classify(context.DeadlineExceeded)
		}
		<-time.After(execPollInterval)
		i, err = cli.ContainerExecInspect(ctx, exec)
	}
	if err != nil || !i.Running || i.Pid <= 1 {
		return classify(err)
	}

	inside, err := pidInContainer(i.Pid, i.ContainerID)
	if err != nil {
		return err
	}

	e := runningExec{cli, id, user, i.Pid, inside}
	if c, err := cli.ContainerInspect(ctx, id); err == nil && c.HostConfig != nil && c.HostConfig.Init != nil && *c.HostConfig.Init {
		return e.signalGroup(ctx, syscall.SIGKILL)
	}

	switch tree := e.processes(0); {
	case len(tree) <= 1:
	case !slices.ContainsFunc(tree, lacksPrivileges):
		e.killChildrenFirst(tree[0].TPGID)
		return nil
	default:
		e.interrupt(ctx, exec)
	}

	return e.signalGroup(ctx, syscall.SIGKILL)
}

// signalGroup signals the command's process group. If this process lacks the permission, it has the
// container's shell send the signal.
func (e runningExec) signalGroup(ctx context.Context, sig syscall.Signal) error {
	if err := syscall.Kill(-e.pid, sig); err == nil || errors.Is(err, syscall.ESRCH) {
		return nil
	}
	created, err := e.cli.ContainerExecCreate(ctx, e.container,
		container.ExecOptions{User: e.user, Cmd: []string{"sh", "-c", fmt.Sprintf("kill -%d -%d", sig, e.pidInside)}})
	if err == nil {
		err = e.cli.ContainerExecStart(ctx, created.ID, container.ExecStartOptions{Detach: true})
	}
	return classify(err)
}

// interrupt sends SIGINT and waits for the command to exit. It is the fallback for an unprivileged
// daemon: after a Ctrl-C, sh -c and bash wait for their children before they exit.
func (e runningExec) interrupt(ctx context.Context, exec string) {
	if e.signalGroup(ctx, syscall.SIGINT) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reapTimeout)
	defer cancel()
	waitForExec(ctx, e.cli, exec) // the caller kills what is left
}

// killChildrenFirst stops the command and kills it from the leaves up. A parent runs only to reap
// its children. foreground is the process group that has the command's terminal, if there is one.
func (e runningExec) killChildrenFirst(foreground int) {
	tree := e.processes(foreground)
	for deadline := time.Now().Add(reapTimeout); ; {
		for _, p := range tree {
			syscall.Kill(p.PID, syscall.SIGSTOP) // here and below, an error means that it has exited
		}

		<-time.After(execPollInterval) // let a fork in progress complete
		tree = e.processes(foreground)
		if len(tree) <= 1 || time.Now().After(deadline) {
			break
		}

		for _, p := range tree {
			isChild := func(c procfs.ProcStat) bool { return c.PPID == p.PID }
			switch {
			case !slices.ContainsFunc(tree, isChild):
				syscall.Kill(p.PID, syscall.SIGKILL)
			case slices.ContainsFunc(tree, func(c procfs.ProcStat) bool { return isChild(c) && c.State != "Z" }):
				syscall.Kill(p.PID, syscall.SIGSTOP)
			case restrictProcess(p.PID) == nil:
				syscall.Kill(p.PID, syscall.SIGCONT)
			}
		}

		<-time.After(execPollInterval)
	}

	for _, p := range tree {
		syscall.Kill(p.PID, syscall.SIGKILL)
	}
}

// restrictProcess keeps a process from opening files and starting programs, so that a shell that
// has reaped its children cannot continue its script.
func restrictProcess(pid int) error {
	var err error
	for _, resource := range []int{unix.RLIMIT_CORE, unix.RLIMIT_NOFILE, unix.RLIMIT_AS} {
		err = errors.Join(err, prlimit(pid, resource, &unix.Rlimit{}, nil))
	}
	return err
}

// lacksPrivileges reports whether this process lacks the privileges to signal or restrict p.
func lacksPrivileges(p procfs.ProcStat) bool {
	err := errors.Join(syscall.Kill(p.PID, 0), prlimit(p.PID, unix.RLIMIT_NOFILE, nil, &unix.Rlimit{}))
	return errors.Is(err, os.ErrPermission)
}

// processes returns the command and its descendants, parents first. It leaves out those that have
// detached from its process group, except for the foreground job of its terminal.
func (e runningExec) processes(foreground int) (tree []procfs.ProcStat) {
	all, _ := procfs.AllProcs() // pidInContainer has just read /proc
	children := map[int][]procfs.ProcStat{}
	for _, p := range all {
		switch stat, err := p.Stat(); {
		case err != nil: // it has exited
		case stat.PID == e.pid:
			tree = append(tree, stat)
		default:
			children[stat.PPID] = append(children[stat.PPID], stat)
		}
	}

	for i := 0; i < len(tree); i++ {
		for _, c := range children[tree[i].PID] {
			if c.PGRP == e.pid || c.PGRP == foreground || c.PGRP == c.TPGID {
				tree = append(tree, c)
			}
		}
	}

	return tree
}

// pidInContainer returns a process's PID in its container's namespace. It fails for a remote engine
// or one in a VM, whose PIDs do not exist here or belong to other processes.
func pidInContainer(pid int, container string) (int, error) {
	if !isInContainer(pid, container) {
		return 0, fmt.Errorf("process %d does not belong to a container on this host", pid)
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("read process status: %w", err)
	}
	_, line, _ := bytes.Cut(status, []byte("\nNSpid:"))
	line, _, _ = bytes.Cut(line, []byte("\n"))
	pids := bytes.Fields(line)
	if len(pids) == 0 {
		return 0, fmt.Errorf("process %d has no PID in its container", pid)
	}
	return strconv.Atoi(string(pids[len(pids)-1]))
}

// isInContainer reports whether a process of this host belongs to a container.
func isInContainer(pid int, container string) bool {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && bytes.Contains(groups, []byte(container))
}
