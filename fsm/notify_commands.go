package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// AddNotifyTarget adds a target, which gets the notices that are queued from now on.
type AddNotifyTarget struct {
	Name          string       `json:"name" level:"16"`
	Format        NotifyFormat `json:"format"`
	URL           string       `json:"url"`
	SigningSecret string       `json:"signing_secret,omitempty"`
	By            string       `json:"by,omitempty"`
}

// RemoveNotifyTarget removes a target and what was queued only for it.
type RemoveNotifyTarget struct {
	Name string `json:"name" level:"16"`
	By   string `json:"by,omitempty"`
}

// UpdateAlerts changes alerts and queues the resulting notices in one step, so that a change of
// leader can neither lose a notice nor queue it twice.
type UpdateAlerts struct {
	Seen       uint64   `json:"seen" level:"16"` // Notifications.Index
	EventIndex uint64   `json:"event_index,omitempty"`
	Put        []Alert  `json:"put,omitempty"`
	Remove     []string `json:"remove,omitempty"`
	Notices    []Notice `json:"notices,omitempty"`
}

// ReportDelivery records the result of a request to a target.
type ReportDelivery struct {
	Name    string `json:"name" level:"16"`
	Created uint64 `json:"created"`
	// Cursor advances that of the target. With a failure, the notices up to it are dropped.
	Cursor  uint64          `json:"cursor,omitempty"`
	Failure DeliveryFailure `json:"failure,omitzero"`
	By      string          `json:"by,omitempty"` // who sent a test message
}

// Kind implements Command.
func (AddNotifyTarget) Kind() Kind    { return KindAddNotifyTarget }
func (RemoveNotifyTarget) Kind() Kind { return KindRemoveNotifyTarget }
func (UpdateAlerts) Kind() Kind       { return KindUpdateAlerts }
func (ReportDelivery) Kind() Kind     { return KindReportDelivery }

func (c AddNotifyTarget) author() string    { return c.By }
func (c RemoveNotifyTarget) author() string { return c.By }
func (c ReportDelivery) author() string     { return c.By }

func (c AddNotifyTarget) apply(d *draft) (any, error) {
	n := &d.Notifications
	i, exists := n.findTarget(c.Name)
	switch {
	case c.Name == "" || c.URL == "" || c.Format == "":
		return nil, fmt.Errorf("%w: a notification target needs a name, a format and a URL", ErrOutOfRange)
	case exists && n.Targets[i].URL == c.URL && n.Targets[i].Format == c.Format && n.Targets[i].SigningSecret == c.SigningSecret:
		return nil, nil
	case exists:
		return nil, fmt.Errorf("%w: notification target %s: choose another name, or remove it with 'orchctl notify rm %[2]s'", ErrExists, c.Name)
	case len(n.Targets) >= MaxNotifyTargets:
		return nil, fmt.Errorf("%w: the limit of %d notification targets is reached: remove one with 'orchctl notify rm'",
			ErrOutOfRange, MaxNotifyTargets)
	}

	if !n.WantsNotices() {
		n.Index, n.EventIndex = d.index, d.index
	}

	n.Targets = slices.Insert(slices.Clone(n.Targets), i, NotifyTarget{
		Name: c.Name, Format: c.Format, URL: c.URL, SigningSecret: c.SigningSecret, Created: d.index, Cursor: n.Seq,
	})
	d.addEvent("notify-target-added", "", 0, "", fmt.Sprintf("%s (%s)", c.Name, c.Format))
	return nil, nil
}

func (c RemoveNotifyTarget) apply(d *draft) (any, error) {
	n := &d.Notifications
	i, exists := n.findTarget(c.Name)
	if !exists {
		return nil, nil
	}
	n.Targets = slices.Delete(slices.Clone(n.Targets), i, i+1)
	n.trimQueue()
	if !n.WantsNotices() {
		n.Alerts = nil
	}
	if len(n.Targets) == 0 {
		*n = Notifications{}
	}
	d.addEvent("notify-target-removed", "", 0, "", c.Name)
	return nil, nil
}

func (c UpdateAlerts) apply(d *draft) (any, error) {
	n := &d.Notifications
	if !n.WantsNotices() || c.Seen != n.Index {
		return nil, fmt.Errorf("%w: the alerts are at index %d, not %d", ErrStale, n.Index, c.Seen)
	}

	n.Alerts = slices.DeleteFunc(slices.Clone(n.Alerts), func(a Alert) bool { return slices.Contains(c.Remove, a.Key) })
	for _, a := range c.Put {
		i, exists := slices.BinarySearchFunc(n.Alerts, a, func(a, b Alert) int { return cmp.Compare(a.Key, b.Key) })
		if exists {
			n.Alerts[i] = a
		} else {
			n.Alerts = slices.Insert(n.Alerts, i, a)
		}
	}
	if len(n.Alerts) > MaxAlerts {
		return nil, fmt.Errorf("%w: %d alerts, and the limit is %d", ErrOutOfRange, len(n.Alerts), MaxAlerts)
	}

	n.Queue = slices.Clip(n.Queue)
	for _, notice := range c.Notices {
		n.Seq++
		notice.Seq = n.Seq
		n.Queue = append(n.Queue, notice)
	}
	n.trimQueue()

	n.EventIndex = max(n.EventIndex, c.EventIndex)
	n.Index = d.index
	d.Changed = d.index
	return nil, nil
}

func (c ReportDelivery) apply(d *draft) (any, error) {
	n := &d.Notifications
	i, exists := n.findTarget(c.Name)
	if !exists || n.Targets[i].Created != c.Created || c.Cursor > n.Seq {
		return nil, fmt.Errorf("%w: notification target %s was removed", ErrStale, c.Name)
	}

	t := n.Targets[i]
	t.Failure = c.Failure
	t.Failure.Reason = truncate(t.Failure.Reason)
	switch {
	case c.Cursor <= t.Cursor:
	case c.Failure.Count > 0:
		t.Cursor, t.Dropped = c.Cursor, t.Dropped+int(c.Cursor-t.Cursor)
	default:
		t.Cursor, t.DeliveredAt = c.Cursor, d.Stamp
	}

	if t != n.Targets[i] {
		n.Targets = slices.Clone(n.Targets)
		n.Targets[i], d.Changed = t, d.index
		n.trimQueue()
	}

	return nil, nil
}

// trimQueue removes the notices that every target has, and drops those beyond MaxNotices.
func (n *Notifications) trimQueue() {
	n.Targets = slices.Clone(n.Targets)
	keep := 0
	for i, t := range n.Targets {
		waiting := len(n.Undelivered(t))
		if excess := waiting - MaxNotices; excess > 0 {
			n.Targets[i].Cursor += uint64(excess)
			n.Targets[i].Dropped += excess
		}
		keep = max(keep, min(waiting, MaxNotices))
	}
	n.Queue = n.Queue[len(n.Queue)-keep:]
}
