package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// DatabaseRestoreCommand returns the command that returns the database to an RFC 3339 time.
func DatabaseRestoreCommand(a appspec.Attachment, at string) string {
	return "orchctl postgres restore --database " + CommandArgument(a.Database, "NAME") + " --at " + at
}

// CheckAttachment refuses an invalid attachment with ErrOutOfRange.
func CheckAttachment(a appspec.Attachment) error {
	if err := a.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrOutOfRange, err)
	}
	return nil
}

// AttachedDatabases returns one attachment for each database of some services, by name.
func AttachedDatabases(services ...Service) []appspec.Attachment {
	var all []appspec.Attachment
	for _, sv := range services {
		for _, v := range sv.Spec.EnvSet {
			if v.Attachment.Database != "" && !sv.Removing {
				all = append(all, v.Attachment)
			}
		}
	}
	slices.SortFunc(all, func(a, b appspec.Attachment) int {
		return cmp.Or(strings.Compare(a.Database, b.Database), strings.Compare(a.RestoreHint, b.RestoreHint),
			strings.Compare(a.Driver, b.Driver))
	})
	return slices.CompactFunc(all, func(a, b appspec.Attachment) bool { return a.Database == b.Database })
}
