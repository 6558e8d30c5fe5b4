package fsm

import (
	"cmp"
	"fmt"

	"orch/fsm/appspec"
)

// PutPreview creates a preview of a project, or extends its life. Either counts as a use.
type PutPreview struct {
	Parent string `json:"parent" level:"18"`
	Name   string `json:"name"`
	// Expires is a time in ms.
	Expires int64  `json:"expires"`
	By      string `json:"by,omitempty"`
	// Rehearsal and OpenedBackup must be the same each time. The latter needs the former.
	Rehearsal    bool `json:"rehearsal,omitempty" level:"19"`
	OpenedBackup bool `json:"opened_backup,omitempty" level:"20"`
}

// Kind implements Command.
func (PutPreview) Kind() Kind { return KindPutPreview }

func (c PutPreview) author() string { return c.By }

func (c PutPreview) apply(d *draft) (any, error) {
	name := PreviewProject(c.Parent, c.Name)
	if err := d.checkPutPreview(c); err != nil {
		return nil, err
	}

	old, exists := d.Project(name)
	if exists && old.Preview.Expires == c.Expires {
		d.usePreview(name)
		return nil, nil
	}

	p, err := d.editProject(name)
	if err != nil {
		return nil, err
	}
	if _, kept := d.Project(c.Parent); !kept { // it was empty, and has made room
		return nil, fmt.Errorf("%w: %q", ErrNoSuchProject, c.Parent)
	}

	p.Isolated = true
	p.Preview.Parent = c.Parent
	p.Preview.Name = c.Name
	p.Preview.Expires = c.Expires

	if !exists {
		p.Preview.Rehearsal = c.Rehearsal
		p.Preview.OpenedBackup = c.Rehearsal && c.OpenedBackup
		p.Preview.NameWasListed = d.isReferenced(name) // refused below DeploymentLevel
		d.addPreviewEvent("preview-created", *p)
	}

	d.usePreview(name)
	return nil, nil
}

func (s *State) checkPutPreview(c PutPreview) error {
	parent, ok := s.Project(c.Parent)
	name := PreviewProject(c.Parent, c.Name)
	old, exists := s.Project(name)
	switch settings := parent.Settings.Previews; {
	case !ok:
		return fmt.Errorf("%w: %q", ErrNoSuchProject, truncate(c.Parent))
	case parent.IsPreview():
		return fmt.Errorf("%w: %s is itself a preview: use -p %s", ErrProjectConflict, c.Parent, parent.Preview.Parent)
	case !previewNameRE.MatchString(c.Name) || !appspec.ValidProjectName(name):
		return fmt.Errorf("%w: invalid preview name %.80q: expected lower-case letters, digits and dashes, such as pr-12, and at most %d characters with the project's name",
			ErrOutOfRange, c.Name, maxLabelLength)
	case settings.Domain == "" && !c.Rehearsal:
		return fmt.Errorf("%w: project %s allows no previews: an admin can run 'orchctl project set %[2]s --preview-domain DOMAIN'", ErrProjectConflict, c.Parent)
	case exists && old.Preview.Rehearsal != c.Rehearsal, exists && old.Preview.OpenedBackup != c.OpenedBackup,
		old.Preview.Parent != c.Parent && (exists || s.checkProjectEmpty(name) != nil || !s.SeparatedNames(name).IsZero()):
		return fmt.Errorf("%w: project %s exists and is not a preview of %s: choose another name", ErrProjectConflict, name, c.Parent)
	case !exists && s.AtLevel() < DeploymentLevel && s.isReferenced(name): // see Preview.NameWasListed
		return fmt.Errorf("%w: a service is shared with a project called %s: choose another name, or have it list %s instead",
			ErrProjectConflict, name, appspec.PreviewsPrefix+c.Parent)
	case old.Preview.Removing:
		return errPreviewRemoving(old.Preview)
	case !exists && c.Rehearsal:
		return s.checkRehearsalLimit(c)
	case !exists && len(s.Previews(c.Parent)) >= cmp.Or(settings.Max, DefaultMaxPreviews):
		return fmt.Errorf("%w: project %s has reached its limit of %d previews: remove one with 'orchctl preview rm NAME', or ask an admin to run 'orchctl project set %[2]s --max-previews N'",
			ErrOutOfRange, c.Parent, cmp.Or(settings.Max, DefaultMaxPreviews))
	}

	return nil
}
