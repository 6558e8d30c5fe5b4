package cli

import (
	"maps"
	"time"

	"orch/agent/api"
)

const (
	// resumeOverlap is how far before its newest line a search resumes, because the nodes' clocks may differ.
	resumeOverlap = time.Minute
	// maxRememberedNotices bounds the notices that a resumed search does not repeat.
	maxRememberedNotices = 1000
)

// LogProgress remembers what a search of logs has shown, so that it can resume through another node.
type LogProgress struct {
	// Following is set once the lines that existed at the start have been shown.
	Following bool

	newest time.Time
	// positions are by node and source, because only there do lines arrive in order.
	positions map[logOrigin]logPosition
	notices   map[api.LogEntry]bool
}

// logOrigin is a source on a node. The before command has neither a job nor a number.
type logOrigin struct {
	node, service, job string
	number             int
}

// logPosition is the time of the last line that was shown, and how many lines had that time.
type logPosition struct {
	at    time.Time
	count int
}

// Resume returns the next attempt at a search, and a function that passes its new entries to show.
func (p *LogProgress) Resume(q api.LogSearch, show func(api.LogEntry) error) (api.LogSearch, func(api.LogEntry) error) {
	if p.positions == nil {
		p.positions, p.notices = map[logOrigin]logPosition{}, map[api.LogEntry]bool{}
	}

	if p.Following {
		q.Tail = 0
		since := p.newest.Add(-resumeOverlap)
		if !p.newest.IsZero() && since.After(q.Since) {
			q.Since = since
		}
	}

	resumes := p.Following
	shown, shownUntil := maps.Clone(p.positions), p.newest
	return q, func(e api.LogEntry) error {
		e.At = e.At.UTC() // notices are compared with ==
		key := logOrigin{e.Node, e.Service, e.Job, e.Number}
		last := shown[key]
		switch {
		case e.Notice != "" && p.notices[e]:
			return nil
		case e.Notice == api.LogRevision && e.At.Before(shownUntil):
			return nil
		case e.Notice == api.LogExpired && resumes && hasPassed(shown, e.Service, e.At):
			return nil
		case e.Notice != "" || e.Untimed:
		case e.At.Before(last.at):
			return nil
		case e.At.Equal(last.at) && last.count > 0:
			shown[key] = logPosition{last.at, last.count - 1}
			return nil
		}

		err := show(e)
		if err == nil {
			p.remember(key, e)
		}

		return err
	}
}

// hasPassed reports whether each replica of a service has been shown up to a time, so that older lines are not missed.
func hasPassed(shown map[logOrigin]logPosition, service string, at time.Time) (passed bool) {
	for origin, position := range shown {
		if origin.service != service || origin.number == 0 {
			continue
		}
		if position.at.Before(at) {
			return false
		}
		passed = true
	}
	return passed
}

func (p *LogProgress) remember(key logOrigin, e api.LogEntry) {
	switch last := p.positions[key]; {
	case e.Notice != "":
		if len(p.notices) == maxRememberedNotices {
			clear(p.notices)
		}
		// A node can fail again, with the same words.
		p.notices[e], p.Following = e.Notice != api.LogIncomplete && e.Notice != api.LogWarning, p.Following || e.Notice == api.LogFollowing
		return
	case e.At.Equal(last.at):
		p.positions[key] = logPosition{e.At, last.count + 1}
	case e.At.After(last.at):
		p.positions[key] = logPosition{e.At, 1}
	}
	if e.At.After(p.newest) && !e.Untimed {
		p.newest = e.At
	}
}
