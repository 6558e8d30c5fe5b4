package written

import (
	"slices"
	"time"
)

// afterHealthy is how long a start goes on once the container is healthy.
const afterHealthy = time.Minute

// Starts are the periods in which a container writes what a new one would write again. The first lasts from its
// creation until it is first healthy, however many attempts that takes.
type Starts struct {
	Created, FirstHealthy time.Time
	// Latest has the latest start that became healthy, and the one after that if it has not.
	Latest []Start
	// HasCheck is set if healthy means more than that the container runs.
	HasCheck bool
}

// Start is a start of a container that exists already.
type Start struct{ Began, Healthy time.Time }

// wrote reports whether one of the starts has written a file. name is relative to its mount.
func (s Starts) wrote(name string, f File) bool {
	// Moving, unpacking and copying a file can keep its old time.
	at := f.Modified
	if at.Before(s.Created) || at.After(f.Changed) {
		at = f.Changed
	}

	extra := afterHealthy
	if s.HasCheck && isUpload(name) { // visitors do not wait for a minute
		extra = 0
	}
	if !at.After(s.FirstHealthy.Add(extra)) {
		return true
	}

	// A program changes its database at each start, which would hide all earlier changes.
	return !isDatabase(name) && slices.ContainsFunc(s.Latest, func(start Start) bool {
		return !at.Before(start.Began) && !at.After(start.Healthy.Add(extra))
	})
}
