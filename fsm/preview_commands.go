package fsm

import (
	"cmp"
	"fmt"
)

// PutPreview creates a preview of a project, or extends its life. Either counts as a use.
type PutPreview struct {
	Parent string `json:"parent" level:"18"`
	Name   string `json:"name"`
	// Expires is a time in ms.
	Expires int64  `json:"expires"`
	By      string `json:"by,omitempty"`
}

// Kind implements Command.
func (PutPreview) Kind() Kind { return KindPutPreview }

func (c PutPreview) author() string { return c.By }

func (c PutPreview) apply(d *draft) (any, error) {
	name := PreviewProject(c.Parent, c.Name)
	if err := d.checkPutPreview(c); err != nil {
		return nil, err
	}
	_, exists := d.Project(name)
	p, err := d.editProject(name)
	if err != nil {
		return nil, err
	}
	p.Isolated, p.Preview.Parent, p.Preview.Name, p.Preview.Expires = true, c.Parent, c.Name, c.Expires
	if !exists {
		d.addProjectEvent("preview-created", name)
	}
	d.usePreview(name)
	return nil, nil
}

func (s *State) checkPutPreview(c PutPreview) error {
	parent, ok := s.Project(c.Parent)
	old, exists := s.Project(PreviewProject(c.Parent, c.Name))
	switch settings := parent.Settings.Previews; {
	case !ok:
		return fmt.Errorf("%w: %q", ErrNoSuchProject, truncate(c.Parent))
	case settings.Domain == "":
		return fmt.Errorf("%w: project %s allows no previews: an admin can run 'orchctl project set %[2]s --preview-domain DOMAIN'", ErrProjectConflict, c.Parent)
	case exists && old.Preview.Parent != c.Parent:
		return fmt.Errorf("%w: project %s exists and is not a preview of %s: choose another name", ErrProjectConflict, old.Name, c.Parent)
	case old.Preview.Removing:
		return fmt.Errorf("%w: preview %s is being removed: try again when it is gone", ErrProjectConflict, c.Name)
	case !exists && len(s.Previews(c.Parent)) >= cmp.Or(settings.Max, DefaultMaxPreviews):
		return fmt.Errorf("%w: project %s has reached its limit of %d previews: remove one with 'orchctl preview rm NAME', or ask an admin to run 'orchctl project set %[2]s --max-previews N'",
			ErrOutOfRange, c.Parent, cmp.Or(settings.Max, DefaultMaxPreviews))
	}
	return nil
}
