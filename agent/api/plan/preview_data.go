package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PreviewData says which volumes of a preview get a copy of the parent's, and where.
type PreviewData struct {
	// Sources maps the keys that need a new copy to the parent's volumes.
	Sources map[string]fsm.VolumeRecord
	// Copying has those keys, and the ones whose copy was requested earlier. Notes explain the others.
	Copying, Notes []string
	// Nodes may get the new copies, which all go to one node.
	Nodes []string

	// matched has the names of the parent's volumes that the file has. unmatched are the other new keys.
	matched, unmatched []string
	keepsData          bool
}

// NewPreviewData plans the copy for a preview with those specs.
func NewPreviewData(v *fsm.State, project string, specs []appspec.Spec) (p PreviewData, err error) {
	if err := v.CheckPreviewData(project); err != nil {
		return p, err
	}

	p.Sources = map[string]fsm.VolumeRecord{}
	seen := map[string]bool{}
	for _, spec := range specs {
		for _, volume := range spec.Volumes {
			if !seen[volume.Name] {
				seen[volume.Name] = true
				if err := p.addVolume(v, project, volume); err != nil {
					return p, err
				}
			}
		}
	}

	if err = p.checkUnmatched(v, project); err == nil && len(p.Sources) > 0 {
		p.Nodes, err = p.suitableNodes(v, specs)
	}

	return p, err
}

// checkUnmatched names the parent's volumes that an empty one may have been meant to copy, as when a variable
// in its name differs. If the preview would get no data at all, that is an error.
func (p *PreviewData) checkUnmatched(v *fsm.State, project string) error {
	record, _ := v.Project(project)
	var left []string
	for _, r := range v.Volumes {
		if r.Project == record.Preview.Parent && r.State != fsm.VolumeNew && !slices.Contains(p.matched, r.Name()) && !slices.Contains(left, r.Name()) {
			left = append(left, r.Name())
		}
	}
	switch {
	case len(left) == 0 || len(p.unmatched) == 0 || record.Preview.Rehearsal:
	case len(p.Copying) == 0 && !p.keepsData:
		return fmt.Errorf("%w: nothing would be copied: the parent has data in %s, and none for %s: give the volumes the names that they have in the parent's file, or leave out --with-data",
			fsm.ErrVolumeConflict, strings.Join(left, ", "), strings.Join(p.unmatched, ", "))
	default:
		p.Notes = append(p.Notes, "not copied, because the file has no volume of the same name: "+strings.Join(left, ", "))
	}
	return nil
}

func (p *PreviewData) addVolume(v *fsm.State, project string, volume appspec.Volume) error {
	key := volume.Key(1)
	if owner, _ := v.VolumeOwner(volume.Name); owner != project {
		return fmt.Errorf("%w: %.80q in %s", fsm.ErrNoSuchVolume, volume.Name, project)
	}

	note := func(text string) { p.Notes = append(p.Notes, "volume "+key+" "+text) }
	record, _ := v.Volume(key)
	source, err := v.PreviewSource(project, key)
	if err == nil && v.IsRehearsal(project) {
		err = checkRehearsalVolume(v, project, volume, source)
	}

	p.matched = append(p.matched, source.Name())
	switch {
	case record.AwaitsCopy():
		p.Copying = append(p.Copying, key)
	case v.VolumeExists(key):
		p.keepsData = true
		note("exists and keeps its data; for a new copy, remove the preview first")
	case declaresPerNode(volume):
		note("starts empty, because each node has its own directory")
	case err != nil:
		return err
	case source.Key == "" && record.State == fsm.VolumeExpected:
		return fmt.Errorf("%w: the parent no longer has the data that volume %s waits for: remove the preview", fsm.ErrVolumeConflict, key)
	case source.Key == "":
		p.unmatched = append(p.unmatched, key)
		note("starts empty, because the parent owns no such volume with data")
	default:
		p.Sources[key], p.Copying = source, append(p.Copying, key)
	}

	return nil
}

// suitableNodes returns the nodes on which the users of the copies can run. Those may also mount volumes
// that already have a node, directly or through other services.
func (p *PreviewData) suitableNodes(v *fsm.State, specs []appspec.Spec) (nodes []string, err error) {
	users, together := p.mountedWithCopies(specs)
	for _, n := range v.Nodes {
		elsewhere := func(r fsm.VolumeRecord) bool {
			return together[r.Key] && !v.SameLocation(cmp.Or(r.Node, r.Copy.To, n.ID), n.ID)
		}
		if n.Status == fsm.NodeAlive && !n.Leaving() && !slices.ContainsFunc(v.Volumes, elsewhere) &&
			!slices.ContainsFunc(users, func(s appspec.Spec) bool { return !n.Matches(s) }) {
			nodes = append(nodes, n.ID)
		}
	}
	if len(nodes) == 0 {
		err = fmt.Errorf("%w: no node can take the copies: it must be up and not drained, have the labels of all services that mount them, and have those services' existing volumes",
			fsm.ErrVolumeConflict)
	}
	return nodes, err
}

// mountedWithCopies returns the services and volumes that have to be on the node of the copies.
func (p *PreviewData) mountedWithCopies(specs []appspec.Spec) (users []appspec.Spec, together map[string]bool) {
	mounters := map[string][]int{}
	for i, spec := range specs {
		for _, x := range spec.Volumes {
			mounters[x.Key(1)] = append(mounters[x.Key(1)], i)
		}
	}

	together = map[string]bool{}
	var queue []int
	add := func(key string) {
		if !together[key] {
			together[key] = true
			queue = append(queue, mounters[key]...)
		}
	}

	for key := range p.Sources {
		add(key)
	}

	for seen := map[int]bool{}; len(queue) > 0; queue = queue[1:] {
		i := queue[0]
		if seen[i] {
			continue
		}

		seen[i] = true
		users = append(users, specs[i])

		for _, x := range specs[i].Volumes {
			if x.Scope != appspec.ScopeNode {
				add(x.Key(1))
			}
		}
	}

	return users, together
}
