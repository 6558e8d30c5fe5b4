package fsm

// PublicAPI reports whether the nodes also serve the API to users on their HTTPS port.
type PublicAPI struct {
	Enabled bool `json:"enabled,omitempty"`
	// Hosts, each HOST:PORT, replace the nodes' own addresses in new bundles.
	Hosts []string `json:"hosts,omitempty"`
}
