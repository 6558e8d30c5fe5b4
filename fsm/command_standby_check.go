package fsm

import (
	"cmp"
	"fmt"
)

// RequestStandbyCheck asks for a check of a standby copy outside the schedule.
type RequestStandbyCheck struct {
	Key string `json:"key" level:"20"`
	By  string `json:"by,omitempty"`
}

// ReportStandbyDamage is a node's report that files in one of its slots do not match their checksums.
type ReportStandbyDamage struct {
	Key       string `json:"key" level:"20"`
	Node      string `json:"node"`
	Slot      int    `json:"slot,omitempty"`
	Reason    string `json:"reason"`
	InRestore bool   `json:"in_restore,omitempty"`
}

// EndStandbyCheck records the result of a check. Seen is the index of the state in which it began.
type EndStandbyCheck struct {
	Key    string `json:"key" level:"20"`
	Node   string `json:"node"`
	Seen   uint64 `json:"seen"`
	Damage string `json:"damage,omitempty"`
	Error  string `json:"error,omitempty"`
}

// Kind implements Command.
func (RequestStandbyCheck) Kind() Kind { return KindRequestStandbyCheck }
func (ReportStandbyDamage) Kind() Kind { return KindReportStandbyDamage }
func (EndStandbyCheck) Kind() Kind     { return KindEndStandbyCheck }

func (c RequestStandbyCheck) author() string { return c.By }

func (c RequestStandbyCheck) apply(d *draft) (any, error) {
	if _, readable := d.StandbyOf(c.Key); !readable {
		return nil, fmt.Errorf("%w: volume %.80s has no standby copy on a node that is up", ErrVolumeConflict, c.Key)
	}
	d.editBackup(c.Key).Check.Requested = d.index
	return nil, nil
}

// editStandbyOn returns the writable record of a volume whose standby copy is on that node.
func (d *draft) editStandbyOn(key, node string) (*BackupRecord, error) {
	if b, _ := d.BackupRecord(key); b.Standby.ID == 0 || b.Standby.Node != node {
		return nil, fmt.Errorf("%w: node %.80s has no standby copy of %.80s", ErrStale, node, key)
	}
	return d.editBackup(key), nil
}

func (c ReportStandbyDamage) apply(d *draft) (any, error) {
	b, err := d.editStandbyOn(c.Key, c.Node)
	if err != nil {
		return nil, err
	}
	if c.Slot < 0 || c.Slot >= len(b.Damage) || c.Reason == "" {
		return nil, fmt.Errorf("%w: a report of damage needs slot 0 or 1, and a reason", ErrOutOfRange)
	}
	damage := &b.Damage[c.Slot]
	if damage.Index != 0 {
		damage.InRestore = damage.InRestore || c.InRestore
		return nil, nil
	}
	*damage = SlotDamage{Index: d.index, Reason: shortenReason(c.Reason, maxDamageText), InRestore: c.InRestore}
	d.addDamageEvent("standby-damaged", c.Key, c.Node, c.Reason)
	return nil, nil
}

func (d *draft) addDamageEvent(kind, key, node, reason string) {
	project, _ := d.VolumeOwner(VolumeRecord{Key: key}.Name())
	d.addCausedEvent(Event{Kind: kind, Node: node, Volume: key, Share: project}, CauseOther, reason)
}

func (c EndStandbyCheck) apply(d *draft) (any, error) {
	b, err := d.editStandbyOn(c.Key, c.Node)
	if err != nil {
		return nil, err
	}

	check := &b.Check
	if c.Seen <= check.Ended {
		return nil, fmt.Errorf("%w: a later check of the standby copy of %s has ended", ErrStale, c.Key)
	}

	check.Ended = c.Seen
	check.At = d.Stamp
	check.Damage = cmp.Or(shortenReason(c.Damage, maxDamageText), b.UnrepairedDamage())
	check.Error = truncate(c.Error)
	if check.Failure() == "" {
		check.Passed = d.Stamp
	}
	if c.Seen >= check.Requested {
		check.Requested = 0
	}

	return nil, nil
}
