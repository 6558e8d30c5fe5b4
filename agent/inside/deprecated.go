// Package inside is the former name of package discovery.
//
// Deprecated: Use orch/agent/discovery.
package inside

import "orch/agent/discovery"

// Deprecated: Use [discovery.Config].
type Config = discovery.Config

// Deprecated: Use [discovery.Discovery].
type Names = discovery.Discovery

// Deprecated: Use [discovery.Open].
func Open(cfg discovery.Config) *discovery.Discovery { return discovery.Open(cfg) }

// Deprecated: Use [discovery.Remove].
func Remove(dataDir string) { discovery.Remove(dataDir) }

// Deprecated: Use [discovery.Service].
type Service = discovery.Service

// Deprecated: Use [discovery.Zone].
const Zone = discovery.Zone
