package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// RestoreTimePlaceholder stands for an RFC 3339 time in Attachment.RestoreHint.
const RestoreTimePlaceholder = "{time}"

var (
	attachmentNameRE = regexp.MustCompile(`^[\w.-]{1,63}$`)
	// Nodes of level 19 print a hint, so it has nothing that a shell or a terminal would act on.
	restoreHintRE = regexp.MustCompile(`^orchctl[ ][\w .:=-]{0,128}\{time\}[\w .:=-]{0,32}$`)
)

// Attachment says that a variable is the URL of a database whose data are in none of the project's volumes.
// The cluster only stores and shows it.
type Attachment struct {
	Database string `json:"database"`
	Driver   string `json:"driver,omitempty"`
	// RestoreHint is the client's text, which only nodes of level 19 advise. Use fsm.DatabaseRestoreCommand.
	RestoreHint string `json:"restore_hint"`
	// ScopedBy is the user who attached it, if that was a scoped one, who may have no access to the database.
	ScopedBy string `json:"scoped_by,omitempty" level:"20"`
}

// DatabaseRestoreCommand returns the command that returns the database to an RFC 3339 time.
func DatabaseRestoreCommand(a Attachment, at string) string {
	return "orchctl postgres restore --database " + CommandArgument(a.Database, "NAME") + " --at " + at
}

// CheckAttachment refuses an invalid attachment with ErrOutOfRange.
func CheckAttachment(a Attachment) error {
	if err := a.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrOutOfRange, err)
	}
	return nil
}

// Validate accepts the zero value, which is no attachment.
func (a Attachment) Validate() error {
	const wantName = "expected 1 to 63 letters, digits, _, . or -"
	switch {
	case a == Attachment{}:
	case !attachmentNameRE.MatchString(a.Database):
		return fmt.Errorf("attachment.database %.80q: %s", a.Database, wantName)
	case a.Driver != "" && !attachmentNameRE.MatchString(a.Driver):
		return fmt.Errorf("attachment.driver %.80q: %s", a.Driver, wantName)
	case !restoreHintRE.MatchString(a.RestoreHint):
		return fmt.Errorf("attachment.restore_hint %.80q: expected a short orchctl command with %s, "+
			"and no other special characters", a.RestoreHint, RestoreTimePlaceholder)
	}
	return nil
}

// AttachedDatabases returns one attachment for each database of some services, by name.
func AttachedDatabases(services ...Service) []Attachment {
	var all []Attachment
	for _, sv := range services {
		for _, v := range sv.Spec.EnvSet {
			if v.Attachment.Database != "" && !sv.Removing {
				all = append(all, v.Attachment)
			}
		}
	}
	slices.SortFunc(all, func(a, b Attachment) int {
		return cmp.Or(strings.Compare(a.Database, b.Database), strings.Compare(a.RestoreHint, b.RestoreHint),
			strings.Compare(a.Driver, b.Driver))
	})
	return slices.CompactFunc(all, func(a, b Attachment) bool { return a.Database == b.Database })
}

// envSetAfterFailure returns the variables of an earlier spec, for a rollback after a failure. One that has
// the same attachment in both keeps its value, because the database no longer accepts the earlier password.
func (s Spec) envSetAfterFailure(earlier Spec) map[string]SetVariable {
	variables := maps.Clone(earlier.EnvSet)
	for name, v := range s.EnvSet {
		was := variables[name].Attachment
		was.ScopedBy = v.Attachment.ScopedBy // another user may have changed the password
		if v.Attachment.Database != "" && v.Attachment == was {
			variables[name] = v
		}
	}
	return variables
}
