package fsm

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// The values of OriginalName.Kind.
const (
	OriginalProject = "project"
	OriginalService = "service"
	OriginalVolume  = "volume"
)

const (
	// MaxOriginalLength limits OriginalName.Original and Key, in bytes. Most file systems allow no longer name.
	MaxOriginalLength = 255
	// maxOriginalNames limits Project.OriginalNames. Beyond it, the oldest are dropped.
	maxOriginalNames = 2 * MaxProjectNames
)

// OriginalName is the name that orchctl has converted into the name of a project, a service or a volume. The
// conversion loses characters, so only this record tells a second name with the same result from the first.
type OriginalName struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"` // in the cluster
	Original string `json:"original"`
	// Key is a volume's key in its Compose file, if the file gives it a name that other projects can use too.
	Key string `json:"key,omitempty"`
	// Shared marks the name of a project that is older than its first record. Other directories may have used such a
	// project all along.
	Shared bool `json:"shared,omitempty"`
}

// Validate returns an error unless the state can hold the record.
func (o OriginalName) Validate() error {
	knownKind := o.Kind == OriginalProject || o.Kind == OriginalService || o.Kind == OriginalVolume
	validOriginal := o.Original != "" && max(len(o.Original), len(o.Key)) <= MaxOriginalLength
	if !knownKind || !appspec.ValidProjectName(o.Name) || !validOriginal {
		return fmt.Errorf("%w: original_names: expected a project, service or volume with an original of 1 to %d bytes, "+
			"got %.20q %.80q with %.80q", ErrOutOfRange, MaxOriginalLength, o.Kind, o.Name, o.Original)
	}
	return nil
}

// OriginalsOf returns the originals of one name. A volume has several if an earlier release has merged them.
func OriginalsOf(records []OriginalName, kind, name string) (originals []string) {
	for _, r := range records {
		if r.Kind == kind && r.Name == name {
			originals = append(originals, r.Original)
		}
	}
	return originals
}

// recordOriginals replaces the originals of each name that the records have.
func (p *Project) recordOriginals(records []OriginalName) {
	if len(records) == 0 {
		return
	}

	all := filter(p.OriginalNames, func(old OriginalName) bool {
		return slices.Contains(records, old) || OriginalsOf(records, old.Kind, old.Name) == nil
	})
	for _, r := range records {
		if !slices.Contains(all, r) {
			all = append(slices.Clip(all), r)
		}
	}

	excess := len(all) - maxOriginalNames
	p.OriginalNames = filter(all, func(r OriginalName) bool {
		if excess <= 0 || r.Kind == OriginalProject {
			return true
		}
		excess--
		return false
	})
}
