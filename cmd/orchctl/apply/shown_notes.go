package apply

import (
	"hash/crc32"
	"slices"

	"orch/fsm"
)

// shownNotes decides which notes are printed: those that no kept deployment of the project lists.
type shownNotes struct {
	projects []string // whose deployments have been read
	earlier  []uint32 // the checksums in those deployments
	current  []uint32 // those to list in this one
}

// readShownNotes reads which notes a project has had. If the cluster cannot say, all are printed.
func (a *applier) readShownNotes(project string) {
	if a.client == nil || a.showsAll() || slices.Contains(a.notes.projects, project) {
		return
	}
	a.notes.projects = append(a.notes.projects, project)
	ctx, cancel := a.requestContext()
	defer cancel()
	deployments, _ := a.client.Deployments(ctx, project)
	for _, d := range deployments {
		a.notes.earlier = append(a.notes.earlier, d.Notes...)
	}
}

func (a *applier) showsAll() bool { return a.dry || a.verbose }

// add records that a note applies, and reports whether it is new.
func (n *shownNotes) add(note string) (isNew bool) {
	sum := crc32.ChecksumIEEE([]byte(note))
	if !slices.Contains(n.current, sum) && len(n.current) < fsm.MaxDeploymentNotes {
		n.current = append(n.current, sum)
	}
	return !slices.Contains(n.earlier, sum)
}

// keep is like add for a note that is not printed now. It keeps the note from coming back when the
// deployment that listed it is dropped.
func (n *shownNotes) keep(note string) {
	if slices.Contains(n.earlier, crc32.ChecksumIEEE([]byte(note))) {
		n.add(note)
	}
}
