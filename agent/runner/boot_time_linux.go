package runner

import (
	"syscall"
	"time"
)

// bootTime returns when this machine started, or the zero time if that is unknown.
func bootTime() time.Time {
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) != nil {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(info.Uptime) * time.Second)
}
