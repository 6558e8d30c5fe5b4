//go:build !linux

package runner

import "time"

// bootTime returns the zero time, because containers do not run on this machine's kernel.
func bootTime() time.Time { return time.Time{} }
