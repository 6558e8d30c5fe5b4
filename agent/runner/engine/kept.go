package engine

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// A kept container has been stopped for good, but not removed, so that its files can be read. Labels cannot
// change, so its name says that it is kept, and since when.

var keptName = regexp.MustCompile(`-kept-(\d{12,15})$`)

// KeptName returns the name that a container gets when it is kept.
func KeptName(name string, since time.Time) string {
	return fmt.Sprintf("%s-kept-%012d", name, since.UnixMilli())
}

// KeptSince returns since when a container is kept, or the zero time for any other container.
func (c Container) KeptSince() time.Time {
	match := keptName.FindStringSubmatch(c.Name)
	if match == nil {
		return time.Time{}
	}

	ms, _ := strconv.ParseInt(match[1], 10, 64) // the pattern admits only numbers that fit
	return time.UnixMilli(ms)
}

// IsKept reports whether the container has a name from KeptName.
func (c Container) IsKept() bool { return !c.KeptSince().IsZero() }
