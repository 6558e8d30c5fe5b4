package fsm

// RateLimit limits the requests of each client on each node.
type RateLimit struct {
	Requests int      `json:"requests" yaml:"requests"`
	Per      Duration `json:"per,omitempty" yaml:"per,omitempty"`
}
