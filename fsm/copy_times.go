package fsm

import (
	"slices"
	"time"

	"orch/fsm/appspec"
)

// A checkout's times say nothing about its content, so the files and bundles of a service are dated by the revision
// that last changed them. Caches and resumed downloads then see one time on all replicas, and across updates.

// CopyTime returns the modification time of the file or bundle at target. It is zero in a revision from before
// SafeDefaultsLevel.
func (r Revision) CopyTime(target string) time.Time {
	if second, ok := r.CopyTimes[target]; ok {
		return time.Unix(second, 0)
	}
	return time.Time{}
}

// copyTimesOf returns the CopyTimes of the revision that is added to a service.
func (d *draft) copyTimesOf(sv Service, r Revision) map[string]int64 {
	if d.AtLevel() < SafeDefaultsLevel || len(r.Spec.Files)+len(r.Spec.Bundles) == 0 {
		return nil
	}

	last := sv.Newest()
	isOfBuild := func(row Container) bool { return row.Service == sv.Name && row.Build == r.Build }
	if i := slices.IndexFunc(d.Containers, isOfBuild); i >= 0 { // a rollback keeps those containers
		last = sv.RevisionOf(d.Containers[i])
	}

	times := map[string]int64{}
	date := func(target string, isUnchanged bool) {
		second, isDated := last.CopyTimes[target]
		if !isUnchanged || !isDated {
			second = max(d.Stamp/1000, second+1) // HTTP cannot tell two changes in one second apart
		}
		times[target] = second
	}

	for _, f := range r.Spec.Files {
		date(f.Target, slices.Contains(last.Spec.Files, f))
	}
	for _, b := range r.Spec.Bundles {
		date(b.Target, slices.ContainsFunc(last.Spec.Bundles, func(old appspec.Bundle) bool {
			return old.Target == b.Target && old.Digest == b.Digest
		}))
	}

	return times
}
