package fsm

import "fmt"

// ScheduleReadBack starts the period within which a key is first read back.
type ScheduleReadBack struct {
	Key string `json:"key" level:"20"`
}

// BeginReadBack assigns a read-back to a node. The cluster runs one at a time.
type BeginReadBack struct {
	Key  string `json:"key" level:"20"`
	Seen uint64 `json:"seen"` // ReadBack.Ended
	Node string `json:"node"`
}

// ReadBackResult is how a read-back has ended.
type ReadBackResult string

// The values of ReadBackResult. Only the first two say something about the backup.
const (
	ReadBackWhole    ReadBackResult = "whole"
	ReadBackDamaged  ReadBackResult = "damaged"
	ReadBackGone     ReadBackResult = "gone"     // the repository no longer has the backup
	ReadBackUnread   ReadBackResult = "unread"   // such as with an unreachable repository
	ReadBackCanceled ReadBackResult = "canceled" // by the leader
)

// EndReadBack records the result of a run.
type EndReadBack struct {
	Key    string         `json:"key" level:"20"`
	Run    uint64         `json:"run"`
	Node   string         `json:"node"`
	Result ReadBackResult `json:"result"`
	Reason string         `json:"reason,omitempty"`
}

// SuspectBackup is a node's report that a restore has met damage. A read-back shows whether that repeats.
type SuspectBackup struct {
	Key    string `json:"key" level:"20"`
	Node   string `json:"node"`
	Backup string `json:"backup"`
}

// Kind implements Command.
func (ScheduleReadBack) Kind() Kind { return KindScheduleReadBack }
func (BeginReadBack) Kind() Kind    { return KindBeginReadBack }
func (EndReadBack) Kind() Kind      { return KindEndReadBack }
func (SuspectBackup) Kind() Kind    { return KindSuspectBackup }

func (d *draft) editReadBack(key string) *ReadBack {
	if key == ExportKey {
		d.Changed = d.index
		return &d.Export.ReadBack
	}
	return &d.editBackup(key).History.ReadBack
}

func nothingToReadBack(key string) error {
	return fmt.Errorf("%w: %.80q has no backup to read back", ErrStale, key)
}

func (c ScheduleReadBack) apply(d *draft) (any, error) {
	if !d.CanReadBack(c.Key) {
		return nil, nothingToReadBack(c.Key)
	}
	if d.ReadBack(c.Key).Since == 0 {
		d.editReadBack(c.Key).Since = d.Stamp
	}
	return nil, nil
}

func (c SuspectBackup) apply(d *draft) (any, error) {
	if !d.CanReadBack(c.Key) {
		return nil, nothingToReadBack(c.Key)
	}
	if c.Backup == "" || len(c.Backup) > maxResticID {
		return nil, fmt.Errorf("%w: backup %.80q: expected the ID of a snapshot", ErrOutOfRange, c.Backup)
	}
	state := d.editReadBack(c.Key)
	state.Suspect = c.Backup
	state.Unread = BackupFailure{} // the restore has reached the repository, so there is no reason to wait
	return nil, nil
}

func (c BeginReadBack) apply(d *draft) (any, error) {
	if !d.CanReadBack(c.Key) {
		return nil, nothingToReadBack(c.Key)
	}
	if _, run := d.RunningReadBack(); run.ID != 0 || d.ReadBack(c.Key).Ended != c.Seen {
		return nil, fmt.Errorf("%w: the read-back of %s", ErrStale, c.Key)
	}
	if n, ok := d.Node(c.Node); !ok || n.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, c.Node)
	}
	state := d.editReadBack(c.Key)
	state.Run = ReadBackRun{ID: d.index, Node: c.Node, Requested: state.Requested}
	if !state.Requested {
		state.Run.Suspect = state.Suspect
	}
	state.Requested = false
	return nil, nil
}

func (c EndReadBack) apply(d *draft) (any, error) {
	run := d.ReadBack(c.Key).Run
	if run.ID == 0 || run.ID != c.Run || run.Node != c.Node {
		return nil, fmt.Errorf("%w: %.80q has no read-back %d on %.80s", ErrStale, c.Key, c.Run, c.Node)
	}

	sv, _, _ := d.BackupOwner(c.Key)
	addEvent := func(kind string) {
		event := Event{Kind: kind, Service: sv.Name, Node: c.Node}
		if c.Key != ExportKey {
			event.Volume = c.Key
		}
		d.addCausedEvent(event, CauseOther, c.Key+": "+c.Reason)
	}

	state := d.editReadBack(c.Key)
	state.Run = ReadBackRun{}
	if c.Result == ReadBackCanceled {
		state.Requested = state.Requested || run.Requested
		addEvent("verify-canceled")
		return nil, nil
	}

	state.Ended = run.ID
	switch {
	case c.Result == ReadBackDamaged:
		state.Damage = BackupFailure{At: d.Stamp, Count: state.Damage.Count + 1, Reason: truncate(c.Reason)}
		addEvent("verify-failed")
	case run.Suspect != "" && c.Result != ReadBackUnread: // it may be older, and says nothing about the newest
	case c.Result == ReadBackWhole:
		state.Passed = d.Stamp
		state.Damage = BackupFailure{}
		addEvent("verify-passed")
	default:
		state.Unread = BackupFailure{At: d.Stamp, Count: state.Unread.Count + 1, Reason: truncate(c.Reason)}
		return nil, nil
	}

	state.Unread = BackupFailure{}
	if state.Suspect == run.Suspect {
		state.Suspect = ""
	}

	return nil, nil
}
