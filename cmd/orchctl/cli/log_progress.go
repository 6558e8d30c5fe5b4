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
	positions map[[2]string]logPosition
	notices   map[api.LogEntry]bool
}

// logPosition is the time of the last line that was shown, and how many lines had that time.
type logPosition struct {
	at    time.Time
	count int
}

// Resume returns the next attempt at a search, and a function that passes its new entries to show.
func (p *LogProgress) Resume(q api.LogSearch, show func(api.LogEntry) error) (api.LogSearch, func(api.LogEntry) error) {
	if p.positions == nil {
		p.positions, p.notices = map[[2]string]logPosition{}, map[api.LogEntry]bool{}
	}

	if p.Following {
		q.Tail = 0
		since := p.newest.Add(-resumeOverlap)
		if !p.newest.IsZero() && since.After(q.Since) {
			q.Since = since
		}
	}

	shown, shownUntil := maps.Clone(p.positions), p.newest
	return q, func(e api.LogEntry) error {
		e.At = e.At.UTC() // notices are compared with ==
		key := [2]string{e.Node, e.Source()}
		last := shown[key]
		switch {
		case e.Notice != "" && p.notices[e]:
			return nil
		case e.Notice == api.LogRevision && e.At.Before(shownUntil):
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

func (p *LogProgress) remember(key [2]string, e api.LogEntry) {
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
