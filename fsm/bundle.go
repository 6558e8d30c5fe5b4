package fsm

import "slices"

// BundleDigests returns the sorted digests that any revision of any service refers to.
func (s *State) BundleDigests() (digests []string) {
	for _, sv := range s.Services {
		for _, r := range sv.Revisions {
			for _, b := range r.Spec.Bundles {
				digests = append(digests, b.Digest)
			}
		}
	}
	slices.Sort(digests)
	return slices.Compact(digests)
}
