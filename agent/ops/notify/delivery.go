package notify

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	heartbeatInterval = time.Minute
	// messageGap is the pause between messages to one target. Slack allows one a second.
	messageGap = time.Second
	// The delay after a failure doubles between these limits.
	minRetryDelay = 5 * time.Second
	maxRetryDelay = 10 * time.Minute
	// giveUpAfter is the age from which a failed notice is dropped.
	giveUpAfter = 24 * time.Hour
	// maxRejections is the number of failures from which a message with rejected content is dropped,
	// so that it does not block the later ones.
	maxRejections = 3
)

// isDue reports whether a request should be sent to a target now.
func isDue(n fsm.Notifications, t fsm.NotifyTarget, now int64) bool {
	return now >= t.Failure.RetryAt && (t.Format == fsm.NotifyHeartbeat || len(n.Undelivered(t)) > 0)
}

// deliver sends requests to a target for as long as some are due and this node is the leader.
func (n *Notifier) deliver(ctx context.Context, target fsm.NotifyTarget) error {
	for {
		// A leader that cannot commit must not send, because it could not record that it has.
		v, err := n.leaderView(ctx)
		if err != nil {
			return err
		}

		t, _ := v.Notifications.Target(target.Name)
		if t.Created != target.Created || !isDue(v.Notifications, t, n.cfg.Now()) {
			return nil
		}

		waiting := v.Notifications.Undelivered(t)
		var m message
		pause := heartbeatInterval
		if len(waiting) > 0 {
			m, pause = nextMessage(v.ClusterID, t, waiting), messageGap
		}
		err = n.send(ctx, t, m)

		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			n.cfg.Logger.Warn("failed to send a notification", "target", t.Name, "reason", err)
		}

		report := planReport(t, waiting, len(m.notices), err, n.cfg.Now(), rand.Float64())
		if report.Cursor != 0 || report.Failure != t.Failure {
			if err := n.propose(ctx, report); err != nil {
				return err
			}
		}
		if err != nil || !backoff.Sleep(ctx, pause) {
			return nil
		}
	}
}

// planReport returns the command that records an attempt to send the first count waiting notices.
func planReport(t fsm.NotifyTarget, waiting []fsm.Notice, count int, err error, now int64, jitter float64) fsm.ReportDelivery {
	report := fsm.ReportDelivery{Name: t.Name, Created: t.Created}
	if err != nil {
		report.Failure = nextFailure(t.Failure, t.Format, err, now, jitter)
	}
	status, _ := errors.AsType[statusError](err)
	rejected := status.rejectsContent() && report.Failure.Count >= maxRejections
	finished := err == nil || rejected
	for i, notice := range waiting {
		handled := finished && i < count
		expired := err != nil && elapsed(notice.At, now) >= giveUpAfter
		if handled || expired {
			report.Cursor = notice.Seq
		}
	}
	return report
}

// nextFailure adds a failed attempt. jitter is between 0 and 1.
func nextFailure(old fsm.DeliveryFailure, format fsm.NotifyFormat, err error, now int64, jitter float64) fsm.DeliveryFailure {
	delay := backoff.Doubled(minRetryDelay, old.Count, maxRetryDelay)
	if format == fsm.NotifyHeartbeat { // a longer pause would look like the loss of the cluster
		delay = min(delay, heartbeatInterval)
	}
	status, _ := errors.AsType[statusError](err)
	delay = max(delay-time.Duration(jitter*float64(delay)/4), status.retryAfter)
	return fsm.DeliveryFailure{Count: old.Count + 1, Since: cmp.Or(old.Since, now), RetryAt: now + delay.Milliseconds(), Reason: err.Error()}
}
