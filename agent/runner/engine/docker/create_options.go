package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
)

// errNoInit means that the engine cannot find its init program.
var errNoInit = errors.New("this Docker Engine has no docker-init: install it (Debian: tini), or set init: false")

// initPrograms are the usual names of programs that are designed to be PID 1. s6-overlay's is
// /init.
var initPrograms = []string{"init", "systemd", "s6-svscan", "runit", "runit-init", "openrc-init", "my_init",
	"tini", "tini-static", "dumb-init", "catatonit"}

// runsInit reports whether the container gets Docker's init process.
func (p containerPlan) runsInit() bool {
	if !p.Init || !p.InitOptional {
		return p.Init
	}
	// Docker ignores the image's command if the entrypoint is overridden. Only argv[0] matters
	// here, and the override comes first.
	argv := slices.Concat(p.Entrypoint, p.image.entrypoint, p.Command, p.image.command)
	if slices.Equal(p.Entrypoint, []string{""}) {
		argv = slices.Concat(p.Command, p.image.command)
	}
	return len(argv) == 0 || !slices.Contains(initPrograms, path.Base(argv[0]))
}

// dropInit removes an optional init process from a spec that failed because docker-init is missing.
func (d *Engine) dropInit(s *engine.Spec, err error) (dropped bool) {
	if !errors.Is(err, errNoInit) || !s.Init || !s.InitOptional {
		return false
	}
	d.volumes.log().Warn("running container without an init process", "container", s.Name, "reason", errNoInit)
	s.Init = false
	return true
}

// memoryAndSwap returns Docker's MemorySwap, which limits the sum of the two.
func memoryAndSwap(s engine.Spec) int64 {
	switch {
	case s.MemoryBytes == 0:
		return 0
	case s.SwapBytes < 0:
		return -1
	}
	return s.MemoryBytes + s.SwapBytes
}

// setOptions adds the init process, the size of /dev/shm, the ulimits, groups, sysctls and security
// options.
func (p containerPlan) setOptions(host *container.HostConfig) {
	host.ShmSize = p.ShmBytes
	host.GroupAdd = p.Groups
	host.Sysctls = p.Sysctls

	if !p.AllowSetuid {
		host.SecurityOpt = []string{"no-new-privileges"}
	}

	for _, name := range slices.Sorted(maps.Keys(p.Ulimits)) {
		host.Ulimits = append(host.Ulimits, &container.Ulimit{Name: name, Soft: p.Ulimits[name].Soft, Hard: p.Ulimits[name].Hard})
	}

	if !p.runsInit() {
		return
	}

	host.Init = new(true)

	// Without KILL, init could not forward the stop signal to a program that has changed its user.
	// A process with SETUID can signal every process in the container anyway.
	if slices.Contains(p.Capabilities, "SETUID") && !slices.Contains(p.Capabilities, "KILL") {
		host.CapAdd = append(slices.Clone(p.Capabilities), "KILL")
	}
}

// execThreads is about how many threads the runtime needs in a container to start a command.
const execThreads = 8

// pidsNote returns a hint about the process limit if a container is too close to it to run a
// command.
func (d *Engine) pidsNote(ctx context.Context, id string) string {
	r, err := d.api().ContainerStatsOneShot(ctx, id)
	if err != nil {
		return ""
	}
	defer r.Body.Close()
	var stats container.StatsResponse
	err = json.NewDecoder(r.Body).Decode(&stats)
	pids := stats.PidsStats
	if err != nil || pids.Limit == 0 || pids.Current+min(execThreads, pids.Limit/4) < pids.Limit {
		return ""
	}
	return fmt.Sprintf("(the container has %d of the %d processes that resources.pids allows: raise it, or set init: true if they are zombies)",
		pids.Current, pids.Limit)
}
