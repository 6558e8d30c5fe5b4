package control

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// The wait after a read-back that did not pass doubles from minReadBackRetry up to its interval, because
	// each attempt may download the whole backup. Without an interval, the limit is maxSuspectRetry.
	minReadBackRetry = time.Hour
	maxSuspectRetry  = 7 * 24 * time.Hour

	// The times of a read-back that is due before any other, and of one that is not planned.
	readBackAtOnce = 0
	readBackNever  = math.MaxInt64
)

// planReadBacks begins the read-back that has been due for the longest, unless one is running.
func planReadBacks(v *fsm.State, now int64) []Action {
	var plan []Action
	var next string
	earliest := int64(readBackNever)
	for _, key := range v.ReadBackKeys() {
		if !v.CanReadBack(key) {
			continue
		}

		if v.ReadBack(key).Since == 0 && v.ReadBackInterval(key) != 0 {
			plan = append(plan, Action{fsm.ScheduleReadBack{Key: key}, "it has a backup to read back"})
		}
		if at := nextReadBack(v, key); at < earliest {
			next, earliest = key, at
		}
	}

	if key, run := v.RunningReadBack(); run.ID != 0 {
		return limitActions(append(plan, cancelReadBack(v, key, run)...))
	}
	if earliest > now {
		return limitActions(plan)
	}

	if node, found := placeReadBack(v, next); found {
		begin := fsm.BeginReadBack{Key: next, Seen: v.ReadBack(next).Ended, Node: node}
		plan = append(plan, Action{begin, "a read-back is due"})
	}

	return limitActions(plan)
}

// nextReadBack returns the time (ms) from which a key is to be read.
func nextReadBack(v *fsm.State, key string) int64 {
	state := v.ReadBack(key)
	retryAt := func(f fsm.BackupFailure) int64 {
		limit := cmp.Or(v.ReadBackInterval(key), maxSuspectRetry)
		return f.At + backoff.Doubled(min(minReadBackRetry, limit), f.Count-1, limit).Milliseconds()
	}

	due, scheduled := v.ReadBackDue(key)
	switch {
	case key == fsm.ExportKey && v.StoresExports() && v.Export.Pending():
		return readBackNever // 'backup now' would take the result for that of its own export
	case state.Requested, replacedNewDamage(v, key), key == fsm.ExportKey && replacedDamagedExport(v.Export):
		return readBackAtOnce
	case !scheduled && state.Suspect == "":
		return readBackNever
	case state.Unread.Count > 0:
		return retryAt(state.Unread)
	case state.Suspect != "":
		return readBackAtOnce
	case state.Damage.Count > 0:
		return retryAt(state.Damage)
	}

	return due
}

// replacedNewDamage reports whether a key has a new backup since damage was first found, as it soon has after a
// deletion. If that one is damaged too, later ones wait for the retry.
func replacedNewDamage(v *fsm.State, key string) bool {
	state := v.ReadBack(key)
	if state.Damage.Count != 1 || state.Unread.Count > 0 {
		return false
	}
	if key == fsm.ExportKey {
		return v.Export.Index > state.Ended && v.Export.Failure.Count == 0
	}

	b, _ := v.BackupRecord(key)
	return b.History.Newest.Copy > state.Ended
}

// replacedDamagedExport reports whether 'backup now' has stored an export since damage was found. There
// is no 'volume verify' for the export, so this is how a user confirms a repair.
func replacedDamagedExport(e fsm.ExportRecord) bool {
	return e.ReadBack.Damage.Count > 0 && e.Requested > e.ReadBack.Ended && !e.Pending()
}

// cancelReadBack ends a run that is no longer wanted, or whose node is down. A run has no time limit.
func cancelReadBack(v *fsm.State, key string, run fsm.ReadBackRun) []Action {
	end := fsm.EndReadBack{Key: key, Run: run.ID, Node: run.Node, Result: fsm.ReadBackCanceled}
	isRoutine := !run.Requested && run.Suspect == "" && v.ReadBack(key).Damage.Count == 0
	switch n, member := v.Node(run.Node); {
	case !v.CanReadBack(key), isRoutine && v.ReadBackInterval(key) == 0:
		end.Reason = "it is no longer read back"
	case !member || isDown(n.Status):
		end.Reason = fmt.Sprintf("node %s is down", run.Node)
	default:
		return nil
	}
	return []Action{{end, end.Reason}}
}

// placeReadBack prefers the node that stores the volume's backups. After each run that could not read, it
// takes the next node, because the cause may be that node's.
func placeReadBack(v *fsm.State, key string) (node string, found bool) {
	candidates := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool {
		return n.Status != fsm.NodeAlive || n.Rebooting
	})
	if len(candidates) == 0 {
		return "", false
	}
	r, _ := v.BackupRecord(key)
	slices.SortStableFunc(candidates, func(a, b fsm.Node) int {
		return cmp.Or(
			compareBool(a.Leaving(), b.Leaving()),
			compareBool(a.ID != r.Standby.Node, b.ID != r.Standby.Node),
		)
	})
	return candidates[v.ReadBack(key).Unread.Count%len(candidates)].ID, true
}
