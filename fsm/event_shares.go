package fsm

import (
	"cmp"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// From DeploymentLevel on, each project has a share of the events, and so have its previews together, its
// rehearsals, the certificates and images of no known project, and the rest of the cluster.
const (
	// eventsPerShare is how far a share can grow once the log has MaxEvents.
	eventsPerShare = MaxEvents / 4
	// maxSharedEvents limits all shares together. Every event copies the log.
	maxSharedEvents = 2 * MaxEvents
)

func (e *Event) share() string { return cmp.Or(e.Share, e.Project) }

// addVolumeEvent appends an event that counts for the project of a volume.
func (d *draft) addVolumeEvent(kind, key, node, reason string) {
	project, _ := d.VolumeOwner(VolumeRecord{Key: key}.Name())
	d.appendEvent(Event{Kind: kind, Node: node, Reason: d.truncateReason(reason), Share: project})
}

// addEventAbout appends an event that counts for a project that uses a host, or the key of an image.
func (d *draft) addEventAbout(kind, subject, node, reason string) {
	e := Event{Kind: kind, Node: node, Reason: d.truncateReason(reason)}
	uses := func(r Revision) bool { return r.ImageKey() == subject || slices.Contains(r.Spec.Hosts, subject) }
	i := slices.IndexFunc(d.Services, func(s Service) bool { return slices.ContainsFunc(s.Revisions, uses) })
	if i >= 0 {
		e.Share = d.Services[i].Spec.Project
	} else if image, _ := d.Image(subject); len(image.ProjectNames) > 0 {
		e.Share = image.ProjectNames[0].Project
	}
	d.appendEvent(e)
}

// shareOf returns the share of a new event. Its Share, if set, is the project that it counts for.
func (d *draft) shareOf(e Event) string {
	if e.share() == "" && e.Volume != "" {
		e.Share, _ = d.VolumeOwner(VolumeRecord{Key: e.Volume}.Name())
	}
	p, _ := d.Project(e.share())
	switch subject, _, _ := strings.Cut(e.Kind, "-"); {
	case p.Preview.Rehearsal, subject == "rehearsal", strings.HasPrefix(e.Kind, "opened-backup-"):
		return "rehearsals:" + cmp.Or(p.Preview.Parent, e.Project)
	case p.IsPreview(), subject == "preview":
		return appspec.PreviewsPrefix + cmp.Or(p.Preview.Parent, e.Project)
	case e.share() == "" && (subject == "certificate" || subject == "image"): // scoped users cause these too
		return subject + "s:"
	}
	return e.share()
}

// sharedEventToDrop returns which event makes room for next, or -1 if none has to.
func (s *State) sharedEventToDrop(next Event) int {
	share := next.share()
	largest, sizes := s.largestEventGroup((*Event).share, anyEvent)
	if len(s.Events) < MaxEvents || sizes[share] < eventsPerShare {
		if len(s.Events) < maxSharedEvents {
			return -1
		}

		used := s.serviceUsages().Projects
		for name := range sizes {
			if project := name[strings.Index(name, ":")+1:]; project == "" || used[project].Addresses > 0 {
				delete(sizes, name)
			}
		}

		if len(sizes) > 0 { // what is left belongs to projects without services
			return slices.IndexFunc(s.Events, func(e Event) bool { return sizes[e.share()] > 0 })
		}

		share = largest
	}

	counts := func(e *Event) bool { return e.share() == share }
	if !strings.HasPrefix(share, appspec.PreviewsPrefix) {
		return eventToDrop(s.Events, next, counts)
	}

	preview, _ := s.largestEventGroup(func(e *Event) string { return e.Project }, counts)
	return eventToDrop(s.Events, next, func(e *Event) bool { return e.Project == preview && counts(e) })
}

func anyEvent(*Event) bool { return true }

// largestEventGroup groups the events that count.
func (s *State) largestEventGroup(groupOf func(*Event) string, counts func(*Event) bool) (string, map[string]int) {
	sizes := map[string]int{}
	largest, most := "", 0
	for i := range s.Events {
		e := &s.Events[i]
		if !counts(e) {
			continue
		}
		group := groupOf(e)
		sizes[group]++
		if sizes[group] > most {
			largest, most = group, sizes[group]
		}
	}
	return largest, sizes
}
