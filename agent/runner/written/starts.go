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

// wroteFirst reports whether the first start has written a file. name is relative to its mount.
func (s Starts) wroteFirst(name string, f File) bool {
	return !s.writtenAt(f).After(s.FirstHealthy.Add(s.extraTime(name)))
}

// wroteLatest is like wroteFirst for the latest start.
func (s Starts) wroteLatest(name string, f File) bool {
	at := s.writtenAt(f)

	// A program changes its database at each start, which would hide all earlier changes.
	return !isDatabase(name) && slices.ContainsFunc(s.Latest, func(start Start) bool {
		return !at.Before(start.Began) && !at.After(start.Healthy.Add(s.extraTime(name)))
	})
}

func (s Starts) writtenAt(f File) time.Time {
	// Moving, unpacking and copying a file can keep its old time.
	if f.Modified.Before(s.Created) || f.Modified.After(f.Changed) {
		return f.Changed
	}
	return f.Modified
}

// extraTime returns how long a start may write a file once the container is healthy.
func (s Starts) extraTime(name string) time.Duration {
	if s.HasCheck && isUpload(name) { // visitors do not wait for a minute
		return 0
	}
	return afterHealthy
}
