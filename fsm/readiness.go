package fsm

// Probe is a readiness check or a rollout check: an HTTP request for Path, a TCP connection if only
// Port is set, or a Command in the container.
type Probe struct {
	Path string `json:"path,omitempty" yaml:"path,omitempty"`
	// Port is the container port. Empty means the port of the health check.
	Port    int      `json:"port,omitempty" yaml:"port,omitempty"`
	Command []string `json:"command,omitempty" yaml:"command,omitempty"`
}

// IsReady reports whether a container of this spec is healthy and passes its readiness check, if
// there is one.
func (s Spec) IsReady(c Container) bool { return c.Status && (s.Ready == nil || c.Ready) }
