package control

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planPreviewCopies starts the copy that a preview has waited for longest. A node sends one at a time,
// and a preview receives one at a time. From there on it is a standby copy like any other.
func planPreviewCopies(v *fsm.State, now int64) []Action {
	sending, receiving := map[string]bool{}, map[string]bool{}
	for _, b := range v.Backups {
		if b.Run.Of != "" {
			r, _ := v.Volume(b.Key)
			sending[b.Run.From], receiving[r.Project] = true, true
		}
	}

	var next fsm.VolumeRecord
	for _, r := range v.Volumes {
		if !r.AwaitsCopy() || receiving[r.Project] {
			continue
		}
		if source, _ := v.Volume(r.Copy.Of); !sending[source.Node] && (next.Key == "" || r.Index < next.Index) && !isPreviewCopyDelayed(v, source, r.Copy.To, now) {
			next = r
		}
	}

	if next.Key == "" {
		return nil
	}

	return []Action{{fsm.BeginPreviewCopy{Key: next.Key}, "a preview waits for its data"}}
}

// isPreviewCopyDelayed reports whether the users of a volume were frozen for a preview too recently. A copy
// with a node that is down does not wait, because it fails before its freeze.
func isPreviewCopyDelayed(v *fsm.State, source fsm.VolumeRecord, to string, now int64) bool {
	from, _ := v.Node(source.Node)
	target, _ := v.Node(to)
	return nodeRunning(from) && nodeRunning(target) &&
		slices.ContainsFunc(v.MoveGroup(source), func(r fsm.VolumeRecord) bool { return now < r.NextPreviewCopy })
}

// dumpAwaitsPreview reports whether a dump must wait for the freeze of a preview's copy, because no
// command can start in a paused container.
func dumpAwaitsPreview(v *fsm.State, key string) bool {
	return slices.ContainsFunc(v.Backups, func(b fsm.BackupRecord) bool {
		return (b.Run.Phase == fsm.StandbyCopied || b.Run.Phase == fsm.StandbyFrozen) && pausesDump(v, b.Run, key)
	})
}

// startingDump returns the key of a dump without output so far that the freeze of a preview's copy could
// keep from starting, or "".
func startingDump(v *fsm.State, run fsm.StandbyRun) string {
	for _, b := range v.Backups {
		if b.Run.Phase == fsm.StandbyCopying && b.Run.Bytes == 0 && pausesDump(v, run, b.Key) {
			return b.Key
		}
	}
	return ""
}

// pausesDump reports whether a run is for a preview, and may freeze the service that dumps a volume.
func pausesDump(v *fsm.State, run fsm.StandbyRun, key string) bool {
	if run.Of == "" {
		return false
	}
	sv, volume, ok := v.BackupOwner(key)
	return ok && volume.Backup.Method() == appspec.StandbyDump && slices.ContainsFunc(v.StandbyRunOf(run.ID), func(b fsm.BackupRecord) bool {
		return slices.ContainsFunc(v.VolumeRows(b.Run.Of), func(row fsm.Container) bool { return row.Service == sv.Name })
	})
}
