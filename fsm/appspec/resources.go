package appspec

import "fmt"

// Scale configures the number of replicas and autoscaling.
type Scale struct {
	Min                  int      `json:"min,omitempty" yaml:"min,omitempty"`
	Max                  int      `json:"max,omitempty" yaml:"max,omitempty"`
	Window               Duration `json:"window,omitempty" yaml:"window,omitempty"`
	RequestsPerContainer int      `json:"requests_per_container,omitempty" yaml:"requests_per_container,omitempty"`
	Cooldown             Duration `json:"cooldown,omitempty" yaml:"cooldown,omitempty"`
	// Count selects the requests that count for autoscaling: API requests by default, or
	// AllRequests.
	Count string `json:"count,omitempty" yaml:"count,omitempty" level:"8"`
	// PerNode limits the containers on one node, not counting stand-ins. 0 means no limit.
	PerNode int `json:"per_node,omitempty" yaml:"per_node,omitempty" level:"8"`
	// InFlight is the target number of concurrent requests per container.
	InFlight int `json:"in_flight,omitempty" yaml:"in_flight,omitempty" level:"9"`
	// CPU is the target CPU usage per container, in percent of its limit.
	CPU int `json:"cpu,omitempty" yaml:"cpu,omitempty" level:"9"`
	// Workers is how many requests a container serves at once.
	Workers int `json:"workers,omitempty" yaml:"workers,omitempty" level:"21"`
}

// byLoad reports whether autoscaling uses concurrency or CPU rather than a request count.
func (s Scale) byLoad() bool { return s.Workers != 0 || s.InFlight != 0 || s.CPU != 0 }

// AllRequests in Scale.Count counts every request and connection, not only those under /api/.
const AllRequests = "all"

// MaxContainers is the highest Scale.Max.
const MaxContainers = 500

// DefaultMaxContainers is the default of Scale.Max.
const DefaultMaxContainers = 10

// Resources are the limits of one container.
type Resources struct {
	MemoryMiB int64   `json:"memory_mib,omitempty" yaml:"memory_mib,omitempty"`
	CPUs      float64 `json:"cpus,omitempty" yaml:"cpus,omitempty"`
	Pids      int64   `json:"pids,omitempty" yaml:"pids,omitempty"`
	// SwapMiB is the swap space that a container with a memory limit may use in addition.
	SwapMiB int64 `json:"swap_mib,omitempty" yaml:"swap_mib,omitempty" level:"13"`
}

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
