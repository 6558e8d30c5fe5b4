package fsm

import "fmt"

// Unlimited removes the limit of resources.memory_mib, resources.swap_mib, resources.cpus or
// max_body. Zero cannot, because it selects the default.
const Unlimited = -1

// nominalMemoryMiB is what a container without a memory limit counts for in placement. It equals
// the default limit.
const nominalMemoryMiB = 256

// PlacementMemoryMiB returns the memory that the scheduler expects a container to need.
func (r Resources) PlacementMemoryMiB() int64 {
	if r.MemoryMiB == Unlimited {
		return nominalMemoryMiB
	}
	return r.MemoryMiB
}

// ScalingCPUs returns the number of CPUs that scale.cpu is a percentage of: the limit, or one CPU
// if there is none.
func (r Resources) ScalingCPUs() float64 {
	if r.CPUs == Unlimited {
		return 1
	}
	return r.CPUs
}

func (s Spec) checkLimits(check func(ok bool, key string, value any, want string)) {
	checkLimit := func(key string, v, low, high int64, unit string) {
		inRange := v >= low && v <= high
		check(v == Unlimited || inRange, key, v, fmt.Sprintf("%d to %d %s, or unlimited", low, high, unit))
	}
	r := s.Resources
	checkLimit("resources.memory_mib", r.MemoryMiB, 6, 1<<20, "MiB")
	checkLimit("resources.swap_mib", r.SwapMiB, 0, 1<<20, "MiB")
	cpusInRange := r.CPUs >= 0.01 && r.CPUs <= 512
	check(r.CPUs == Unlimited || cpusInRange, "resources.cpus", r.CPUs, "0.01 to 512, or unlimited")
	checkLimit("max_body", s.MaxBody, 1, 1<<40, "bytes")
}

// composeLevelValue describes a value of an older key that only ComposeLevel allows, or returns "".
func (s Spec) composeLevelValue() string {
	switch {
	case s.Resources.MemoryMiB == Unlimited:
		return "resources.memory_mib: unlimited"
	case s.Resources.CPUs == Unlimited:
		return "resources.cpus: unlimited"
	case s.MaxBody == Unlimited:
		return "max_body: unlimited"
	case s.PublishesContainerPort():
		return "public_port from 8000 to 8999"
	case s.unusualEnvName() != "":
		return fmt.Sprintf("env: the variable name %q", s.unusualEnvName())
	case s.ClearsEntrypoint():
		return "entrypoint: empty"
	case len(s.Labels) > maxLabelsBeforeComposeLevel:
		return fmt.Sprintf("labels: more than %d", maxLabelsBeforeComposeLevel)
	}
	return s.composeLevelHealthValue()
}

// ExplicitMemoryMiB returns the memory limit, or 0 if there is none or it is a default. A default
// says nothing about what the program needs, and a few of them exceed the memory of a small machine.
// Stored specs have their defaults filled in, so defaults are recognized by value: 256 MiB, or for a
// Compose file before ComposeLevel 1 GiB together with 1,024 processes.
func (r Resources) ExplicitMemoryMiB() int64 {
	isDefault := r.MemoryMiB == 256
	isComposeDefault := r.MemoryMiB == 1024 && r.Pids == 1024
	if r.MemoryMiB == Unlimited || isDefault || isComposeDefault {
		return 0
	}
	return r.MemoryMiB
}
