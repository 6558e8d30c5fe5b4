package fsm

import (
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

// drawNotifyCommand draws a command about notifications.
func drawNotifyCommand(t *rapid.T, s *State) Command {
	if s.AtLevel() < NotifyLevel {
		return RemoveService{Name: "none"}
	}
	n, name := s.Notifications, oneOf(t, "ops", "chat")
	target, _ := n.Target(name)
	return oneOf[Command](t,
		AddNotifyTarget{Name: name, Format: oneOf(t, NotifyJSON, NotifySlack, NotifyHeartbeat), URL: oneOf(t, "u1", "u2", "")},
		RemoveNotifyTarget{Name: name},
		UpdateAlerts{Seen: maybeStale(t, n.Index), Put: []Alert{{Key: oneOf(t, "a", "b"), Since: s.Stamp}},
			Remove: []string{oneOf(t, "a", "b")}, Notices: make([]Notice, drawUniform(t, 3))},
		ReportDelivery{Name: name, Created: maybeStale(t, target.Created), Cursor: uint64(drawUniform(t, 4)),
			Failure: oneOf(t, DeliveryFailure{}, DeliveryFailure{Count: 1, Reason: drawReason(t)})})
}

func TestNoticesWaitForTheSlowestTargetUpToALimit(t *testing.T) {
	s := &State{Level: NotifyLevel}
	for name, format := range map[string]NotifyFormat{"dead": NotifyJSON, "live": NotifySlack, "pulse": NotifyHeartbeat} {
		s = mustApply(t, s, AddNotifyTarget{Name: name, Format: format, URL: "sealed:00"})
	}
	live, _ := s.Notifications.Target("live")
	for range MaxNotices + 3 {
		s = mustApply(t, s, UpdateAlerts{Seen: s.Notifications.Index, Notices: []Notice{{Key: "a"}}})
		s = mustApply(t, s, ReportDelivery{Name: "live", Created: live.Created, Cursor: s.Notifications.Seq})
	}
	for name, want := range map[string][2]int{"dead": {MaxNotices, 3}, "live": {}, "pulse": {}} {
		target, _ := s.Notifications.Target(name)
		if got := [2]int{len(s.Notifications.Undelivered(target)), target.Dropped}; got != want {
			t.Errorf("%s: waiting and dropped = %v, want %v", name, got, want)
		}
	}
	if s = mustApply(t, s, RemoveNotifyTarget{Name: "dead"}); len(s.Notifications.Queue) != 0 {
		t.Errorf("%d notices are queued for a removed target", len(s.Notifications.Queue))
	}
	s = mustApply(t, mustApply(t, s, RemoveNotifyTarget{Name: "live"}), RemoveNotifyTarget{Name: "pulse"})
	if !reflect.DeepEqual(s.Notifications, Notifications{}) {
		t.Errorf("notifications without targets = %+v, want none", s.Notifications)
	}
}

func TestOutdatedNotifyCommandsAreRefused(t *testing.T) {
	add := AddNotifyTarget{Name: "ops", Format: NotifyJSON, URL: "sealed:00"}
	s := mustApply(t, &State{Level: NotifyLevel}, add)
	report := ReportDelivery{Name: "ops", Created: s.Applied, Cursor: 1}
	s = mustApply(t, mustApply(t, s, RemoveNotifyTarget{Name: "ops"}), add)
	update := UpdateAlerts{Seen: s.Notifications.Index, Notices: []Notice{{Key: "a"}}}
	s = mustApply(t, s, update)
	for _, c := range []Command{update, report} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) {
			t.Errorf("%+v: %v, want ErrStale", c, err)
		}
	}
}
