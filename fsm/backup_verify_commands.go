package fsm

import "fmt"

// RequestVerification asks for a verification outside the schedule. From IntegrityLevel on, that is a
// read-back if the volume has no backup.verify.
type RequestVerification struct {
	Key string `json:"key" level:"14"`
	By  string `json:"by,omitempty"`
}

// BeginVerification assigns a verification to a node.
type BeginVerification struct {
	Key      string `json:"key" level:"14"`
	Seen     uint64 `json:"seen"` // Verification.Ended
	Node     string `json:"node"`
	Revision uint64 `json:"revision"`
	Backup   string `json:"backup,omitempty"`
}

// EndVerification records the result of a run. A canceled run says nothing about the backup, and is
// repeated.
type EndVerification struct {
	Key      string    `json:"key" level:"14"`
	Run      uint64    `json:"run"`
	Node     string    `json:"node"`
	Passed   bool      `json:"passed,omitempty"`
	Canceled bool      `json:"canceled,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
}

// Kind implements Command.
func (RequestVerification) Kind() Kind { return KindRequestVerification }
func (BeginVerification) Kind() Kind   { return KindBeginVerification }
func (EndVerification) Kind() Kind     { return KindEndVerification }

func (c RequestVerification) author() string { return c.By }

// editVerification returns the writable state of a volume that has backup.verify and a record.
func (d *draft) editVerification(key string) (*Verification, error) {
	sv, _, _ := d.BackupOwner(key)
	if _, recorded := d.BackupRecord(key); !recorded || !sv.Spec.Verifies(key) {
		return nil, fmt.Errorf("%w: volume %.80s has no backup to verify", ErrStale, key)
	}
	return &d.editBackup(key).Verification, nil
}

func (c RequestVerification) apply(d *draft) (any, error) {
	if sv, _, _ := d.BackupOwner(c.Key); d.CanReadBack(c.Key) && !sv.Spec.Verifies(c.Key) {
		d.editReadBack(c.Key).Requested = true
		return nil, nil
	}
	state, err := d.editVerification(c.Key)
	if err != nil {
		return nil, err
	}
	state.Requested = true
	return nil, nil
}

func (c BeginVerification) apply(d *draft) (any, error) {
	state, err := d.editVerification(c.Key)
	if err != nil {
		return nil, err
	}
	if state.Run.ID != 0 || state.Ended != c.Seen {
		return nil, fmt.Errorf("%w: the verification of %s", ErrStale, c.Key)
	}
	if n, ok := d.Node(c.Node); !ok || n.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, c.Node)
	}
	state.Run = VerificationRun{ID: d.index, Node: c.Node, Revision: c.Revision, Backup: truncate(c.Backup), Began: d.Stamp}
	state.Requested = false
	return nil, nil
}

func (c EndVerification) apply(d *draft) (any, error) {
	r, _ := d.BackupRecord(c.Key)
	run := r.Verification.Run
	if run.ID == 0 || run.ID != c.Run || run.Node != c.Node {
		return nil, fmt.Errorf("%w: volume %.80s has no verification %d on %.80s", ErrStale, c.Key, c.Run, c.Node)
	}

	sv, _, _ := d.BackupOwner(c.Key)
	state := &d.editBackup(c.Key).Verification
	state.Run = VerificationRun{}

	switch {
	case c.Canceled:
		state.Requested = sv.Spec.Verifies(c.Key)
		d.addEvent("verify-canceled", sv.Name, 0, c.Node, c.Key+": "+c.Reason)
	case c.Passed:
		state.Ended = run.ID
		state.Passed = d.Stamp
		state.Failure = BackupFailure{}
		if damage := r.History.ReadBack.Damage; damage.Count > 0 && damage.At <= run.Began {
			d.editReadBack(c.Key).Damage = BackupFailure{}
		}
		d.addEvent("verify-passed", sv.Name, 0, c.Node, c.Key+": "+c.Reason)
	default:
		state.Ended, state.Failure = run.ID, BackupFailure{At: d.Stamp, Count: state.Failure.Count + 1, Reason: truncate(c.Reason)}
		d.addCausedEvent(Event{Kind: "verify-failed", Service: sv.Name, Node: c.Node, Volume: c.Key}, c.Code,
			d.verifyFailureReason(c.Key+": "+c.Reason))
	}

	return nil, nil
}

// verifyFailureReason keeps the text that the released levels write.
func (s *State) verifyFailureReason(reason string) string {
	if s.AtLevel() < ProjectLevel {
		return elideMiddle(reason, MaxReason)
	}
	return reason
}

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
