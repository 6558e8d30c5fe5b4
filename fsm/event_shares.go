package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// From DeploymentLevel on, each project has a share of the events, and so have its previews together, its
// rehearsals, the certificates, and the rest of the cluster.
const (
	// eventsPerShare is how far a share can grow once the log has MaxEvents.
	eventsPerShare = MaxEvents / 4
	// maxSharedEvents limits all shares together. From there on, the largest makes room.
	maxSharedEvents = 4 * MaxEvents
)

func (e *Event) share() string { return cmp.Or(e.Share, e.Project) }

// addVolumeEvent appends an event that counts for the project of a volume.
func (d *draft) addVolumeEvent(kind, key, node, reason string) {
	d.appendEvent(Event{Kind: kind, Node: node, Reason: d.truncateReason(reason), Share: d.volumeShare(key)})
}

func (d *draft) volumeShare(key string) string {
	name, _, _ := strings.Cut(key, ".")
	project, _ := d.VolumeOwner(name)
	return project
}

// shareOf returns the share of a new event. Its Share, if set, is the project that it counts for.
func (d *draft) shareOf(e Event) string {
	if e.share() == "" && e.Volume != "" {
		e.Share = d.volumeShare(e.Volume)
	}
	p, _ := d.Project(e.share())
	switch subject, _, _ := strings.Cut(e.Kind, "-"); {
	case p.Preview.Rehearsal, subject == "rehearsal":
		return "rehearsals:" + cmp.Or(p.Preview.Parent, e.Project)
	case p.IsPreview(), subject == "preview":
		return PreviewsPrefix + cmp.Or(p.Preview.Parent, e.Project)
	case e.share() == "" && (subject == "certificate" || subject == "image"): // scoped users cause these too
		return subject + "s:"
	}
	return e.share()
}

// appendToShare appends an event. If that needs room, it replaces one of its own share.
func (d *draft) appendToShare(e Event) {
	share := d.shareOf(e)
	if e.Share = share; share == e.Project {
		e.Share = ""
	}
	var own []int
	for i := range d.Events {
		if d.Events[i].share() == share {
			own = append(own, i)
		}
	}
	isFull := len(d.Events) >= MaxEvents && len(own) >= eventsPerShare
	if !isFull && len(d.Events) < maxSharedEvents {
		d.Events = append(slices.Clip(d.Events), e)
		return
	}
	if !isFull {
		own = d.largestEventGroup(func(other *Event) (string, bool) { return other.share(), true })
		share = d.Events[own[0]].share()
	}
	if strings.HasPrefix(share, PreviewsPrefix) { // the preview with the most events makes room
		own = d.largestEventGroup(func(other *Event) (string, bool) { return other.Project, other.share() == share })
	}
	candidates := make([]Event, len(own))
	for i, at := range own {
		candidates[i] = d.Events[at]
	}
	drop := own[eventToDrop(candidates, e)]
	d.Events = slices.Concat(d.Events[:drop], d.Events[drop+1:], []Event{e})
}

// largestEventGroup returns the positions of the events of the largest group, oldest first.
func (s *State) largestEventGroup(groupOf func(*Event) (name string, counts bool)) (largest []int) {
	groups := map[string][]int{}
	for i := range s.Events {
		if name, counts := groupOf(&s.Events[i]); counts {
			if groups[name] = append(groups[name], i); len(groups[name]) > len(largest) {
				largest = groups[name]
			}
		}
	}
	return largest
}
