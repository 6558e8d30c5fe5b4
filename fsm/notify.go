package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// NotifyLevel introduced notifications.
const NotifyLevel = 16

// Limits of the notifications in the state, which keep them to a few hundred KiB at most.
const (
	MaxNotifyTargets = 10
	// MaxAlerts allows for two problems with each of 100 services, and those of the nodes.
	MaxAlerts = 256
	// MaxNotices is how many notices wait for a target before the oldest is dropped.
	MaxNotices = 256
)

// Notifications is what a new leader needs to continue notifying. It is zero without targets.
type Notifications struct {
	Targets []NotifyTarget `json:"targets,omitempty"` // by Name
	Alerts  []Alert        `json:"alerts,omitempty"`  // by Key
	// Queue has the notices that some target has not received, by Seq.
	Queue []Notice `json:"queue,omitempty"`
	// Seq is that of the newest notice.
	Seq uint64 `json:"seq,omitempty"`
	// EventIndex is the index up to which events have been turned into notices.
	EventIndex uint64 `json:"event_index,omitempty"`
	// Index is that of the last UpdateAlerts, or of the first target.
	Index uint64 `json:"index,omitempty"`
}

// NotifyFormat is the kind of request that a target expects.
type NotifyFormat string

// The formats. A heartbeat target gets a request at intervals, and no notices.
const (
	NotifyJSON      NotifyFormat = "json"
	NotifySlack     NotifyFormat = "slack"
	NotifyDiscord   NotifyFormat = "discord"
	NotifyNtfy      NotifyFormat = "ntfy"
	NotifyHeartbeat NotifyFormat = "heartbeat"
)

// NotifyTarget is a URL that receives notifications.
type NotifyTarget struct {
	Name   string       `json:"name"`
	Format NotifyFormat `json:"format"`
	// URL and SigningSecret are sealed; see agent/cluster/pki.
	URL           string `json:"url"`
	SigningSecret string `json:"signing_secret,omitempty"`
	// Created is the index that added it.
	Created uint64 `json:"created"`
	// Cursor is the Seq of the last notice that was delivered or dropped.
	Cursor      uint64          `json:"cursor,omitempty"`
	DeliveredAt int64           `json:"delivered_at,omitempty"` // timestamp of the last delivered notice, ms
	Dropped     int             `json:"dropped,omitempty"`      // notices that it will never get
	Failure     DeliveryFailure `json:"failure,omitzero"`
}

// DeliveryFailure describes the attempts since a target last accepted a request.
type DeliveryFailure struct {
	Count   int    `json:"count"`
	Since   int64  `json:"since"`    // timestamp, ms
	RetryAt int64  `json:"retry_at"` // timestamp, ms
	Reason  string `json:"reason"`
}

// Alert tracks a problem from its first observation until some time after its end.
type Alert struct {
	Key string `json:"key"`
	// Node is set if only that node can tell whether the problem still exists.
	Node string `json:"node,omitempty"`
	// Since is when the problem began (ms), or 0 once it has ended.
	Since int64 `json:"since,omitempty"`
	// Firing is true from the notice about the problem until the one about its end.
	Firing  bool   `json:"firing,omitempty"`
	Summary string `json:"summary,omitempty"` // as it was reported
	// ClearSince is the time (ms) since which the problem has been absent, or 0.
	ClearSince int64 `json:"clear_since,omitempty"`
	// Count is how often it has fired. If it is 0 while Firing, the problem has outlasted a deployment,
	// and Since is the start of that.
	Count int `json:"count,omitempty"`
}

// Notice is one thing that the targets are told.
type Notice struct {
	Seq     uint64 `json:"seq,omitempty"` // assigned when it is queued
	At      int64  `json:"at"`            // timestamp, ms
	Type    string `json:"type"`
	Key     string `json:"key"`
	Summary string `json:"summary"`
	Advice  string `json:"advice,omitempty"`
}

func (n Notifications) findTarget(name string) (int, bool) {
	return slices.BinarySearchFunc(n.Targets, name, func(t NotifyTarget, name string) int { return cmp.Compare(t.Name, name) })
}

// Target returns the target with a name.
func (n Notifications) Target(name string) (NotifyTarget, bool) {
	i, ok := n.findTarget(name)
	if !ok {
		return NotifyTarget{}, false
	}
	return n.Targets[i], true
}

// Undelivered returns the notices that wait for a target, oldest first.
func (n Notifications) Undelivered(t NotifyTarget) []Notice {
	i := slices.IndexFunc(n.Queue, func(m Notice) bool { return m.Seq > t.Cursor })
	if i < 0 || t.Format == NotifyHeartbeat {
		return nil
	}
	return n.Queue[i:]
}

// WantsNotices reports whether there is a target other than a heartbeat.
func (n Notifications) WantsNotices() bool {
	return slices.ContainsFunc(n.Targets, func(t NotifyTarget) bool { return t.Format != NotifyHeartbeat })
}

// checkNotifications checks the limits, and that the queue has what each target still needs.
func checkNotifications(s *State) error {
	n := s.Notifications
	if len(n.Targets) > MaxNotifyTargets || len(n.Alerts) > MaxAlerts || len(n.Queue) > MaxNotices {
		return fmt.Errorf("notifications exceed a limit: %d targets, %d alerts, %d notices", len(n.Targets), len(n.Alerts), len(n.Queue))
	}
	for i, t := range n.Targets {
		if i > 0 && n.Targets[i-1].Name >= t.Name {
			return fmt.Errorf("notification target %s is out of order", t.Name)
		}
		if queued := uint64(len(n.Undelivered(t))); t.Format != NotifyHeartbeat && t.Cursor+queued != n.Seq {
			return fmt.Errorf("notification target %s is at notice %d of %d, but %d are queued", t.Name, t.Cursor, n.Seq, queued)
		}
	}
	return nil
}

// MapTargetSecrets applies a function such as pki.SealText or pki.OpenText to the secrets of a target.
func MapTargetSecrets(key []byte, t NotifyTarget, f func(key []byte, purpose, text string) (string, error)) (_ NotifyTarget, err error) {
	if t.URL, err = f(key, "notify url "+t.Name, t.URL); err == nil && t.SigningSecret != "" {
		t.SigningSecret, err = f(key, "notify secret "+t.Name, t.SigningSecret)
	}
	return t, err
}
