package snapshot

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// volumesWithData returns the volumes that had data when a snapshot was taken.
func volumesWithData(from *fsm.State) []fsm.VolumeRecord {
	if from.AtLevel() >= fsm.VolumeLevel {
		return slices.DeleteFunc(slices.Clone(from.Volumes), func(r fsm.VolumeRecord) bool { return r.State == fsm.VolumeNew })
	}

	// An older state has no records. These are the volumes that get one when they are applied.
	var found []fsm.VolumeRecord
	perNode := map[string]bool{}
	for _, s := range from.Services {
		if s.Removing {
			continue
		}
		for _, v := range s.Spec.Volumes {
			perNode[v.Name] = perNode[v.Name] || s.Spec.Scale.Max != 1 || v.IfLost == appspec.IfLostBegin
			if !slices.ContainsFunc(found, func(r fsm.VolumeRecord) bool { return r.Key == v.Name }) {
				found = append(found, fsm.VolumeRecord{Key: v.Name, Project: s.Spec.Project})
			}
		}
	}

	return slices.DeleteFunc(found, func(r fsm.VolumeRecord) bool { return perNode[r.Key] })
}

// volumeRestore describes how a restore treats the volumes of a snapshot that the cluster lacks.
type volumeRestore struct {
	volumes []fsm.VolumeRecord
	abandon bool
	// unsupported is set if the cluster cannot record volumes yet.
	unsupported bool
}

func planVolumeRestore(from, to *fsm.State, abandon bool) volumeRestore {
	known := func(r fsm.VolumeRecord) bool {
		_, recorded := to.Volume(r.Key)
		return recorded || len(to.VolumeRows(r.Key)) > 0
	}
	return volumeRestore{slices.DeleteFunc(volumesWithData(from), known), abandon, to.AtLevel() < fsm.VolumeLevel}
}

func (v volumeRestore) describe(w io.Writer) {
	if len(v.volumes) == 0 {
		return
	}

	var names []string
	for _, r := range v.volumes {
		names = append(names, r.Key)
	}
	fmt.Fprintf(w, "\nThese volumes had data, which the snapshot does not contain: %s\n", strings.Join(names, ", "))

	switch {
	case v.abandon:
		fmt.Fprintln(w, "With --abandon-data, each starts empty unless a node has its directory.")
	case v.unsupported:
		fmt.Fprintln(w, "warning: they may start empty, because this cluster has not finished its upgrade. To prevent that, run 'orchctl upgrade --finish' first.")
	default:
		fmt.Fprint(w, `Each volume stays on the node that has its directory. If no node or several nodes have it, its services wait:
  orchctl volume import NAME < NAME.tar          imports the data
  orchctl volume restore NAME                    restores a backup, after 'orchctl backup init'
  orchctl volume move NAME NODE --abandon-data   uses the data on NODE, or starts empty
`)
	}
}

// registerExpected tells the cluster that these volumes have data. It must run before the services
// are restored, because their first container would create a missing volume empty.
func (v volumeRestore) registerExpected(ctx context.Context, c *api.Client) error {
	if v.abandon || v.unsupported {
		return nil
	}
	for _, r := range v.volumes {
		if err := c.ExpectVolume(ctx, r.Key, r.Project); err != nil {
			return fmt.Errorf("volume %s: %w", r.Key, err)
		}
	}
	return nil
}
