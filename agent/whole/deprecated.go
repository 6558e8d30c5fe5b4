// Package whole is the former name of package atomicfile.
//
// Deprecated: Use orch/agent/atomicfile.
package whole

import "orch/agent/atomicfile"

// Deprecated: Use [atomicfile.WriteFile].
func Write(path string, content []byte) error { return atomicfile.WriteFile(path, content) }
