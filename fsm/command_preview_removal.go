package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// RemovePreview begins to remove a preview, with its services. PurgePreview does the rest.
type RemovePreview struct {
	Parent string `json:"parent" level:"18"`
	Name   string `json:"name"`
	// Expired is the Preview.Expires that the leader has seen pass, or 0 if a user asks.
	Expired int64  `json:"expired,omitempty"`
	By      string `json:"by,omitempty"`
}

// PurgePreview deletes the volumes of a preview that is being removed. If they are gone, it removes the
// record and everything that refers to it.
type PurgePreview struct {
	Project string `json:"project" level:"18"`
}

// Kind implements Command.
func (RemovePreview) Kind() Kind { return KindRemovePreview }
func (PurgePreview) Kind() Kind  { return KindPurgePreview }

func (c RemovePreview) author() string { return c.By }

func errPreviewRemoving(p Preview) error {
	return fmt.Errorf("%w: preview %s is being removed: try again when it is gone", ErrProjectConflict, p.Name)
}

func (c RemovePreview) apply(d *draft) (any, error) {
	old, _ := d.Project(PreviewProject(c.Parent, c.Name))
	switch {
	case !old.IsPreview() || old.Preview.Parent != c.Parent:
		return nil, fmt.Errorf("%w: %.80s has no preview %.80q: 'orchctl preview ls' lists them", ErrNoSuchProject, c.Parent, c.Name)
	case old.Preview.Removing:
		return nil, nil
	case c.Expired != 0 && c.Expired != old.Preview.Expires:
		return nil, fmt.Errorf("%w: preview %s has been extended", ErrStale, old.Name)
	}

	p, _ := d.editProject(old.Name) // it exists
	p.Preview.Removing = true
	if c.Expired != 0 {
		d.addPreviewEvent("preview-expired", old)
	} else {
		d.addPreviewEvent("preview-removing", old)
	}

	d.dropOpeningRestore(old.Name)
	for _, sv := range d.ProjectServices(old.Name) {
		if _, err := (RemoveService{Name: sv.Name}).apply(d); err != nil {
			return nil, err
		}
	}

	return nil, nil
}

// addPreviewEvent adds an event to the parent's, where it outlives the preview.
func (d *draft) addPreviewEvent(kind string, p Project) {
	if p.Preview.OpenedBackup {
		kind = strings.Replace(kind, "preview", "opened-backup", 1)
	} else if p.Preview.Rehearsal {
		kind = strings.Replace(kind, "preview", "rehearsal", 1)
	}
	d.appendEvent(Event{Kind: kind, Project: p.Preview.Parent, Reason: p.Name})
}

func (c PurgePreview) apply(d *draft) (any, error) {
	p, _ := d.Project(c.Project)
	if !p.Preview.Removing || d.PreviewRemovalWait(c.Project) != "" {
		return nil, fmt.Errorf("%w: project %.80s is not a preview that is ready to be purged", ErrStale, c.Project)
	}

	for _, name := range filter(d.previewVolumes(p.Name), d.hasVolumeData) {
		if _, err := (RemoveVolume{Key: name}).apply(d); err != nil {
			return nil, err
		}
	}

	if d.PreviewRemovalWait(p.Name) != "" {
		return nil, nil
	}

	hosts, inUse := d.previewHosts(p), d.serviceHosts()
	d.Certificates = filter(d.Certificates, func(c Certificate) bool {
		return c.Uploaded || c.Requested || !slices.Contains(hosts, c.Names[0]) || slices.Contains(inUse, c.Names[0])
	})

	services := d.SeparatedNames(p.Name).Services
	d.ReservedAddresses = filter(d.ReservedAddresses, func(r ReservedAddress) bool {
		service, _, _ := strings.Cut(r.Service, "/")
		return !hasValue(services, service)
	})

	d.Events = filter(d.Events, func(e Event) bool { return e.Project != p.Name })
	d.dropProject(p.Name)
	d.addPreviewEvent("preview-removed", p)
	return nil, nil
}
