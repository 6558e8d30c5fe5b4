// Package logs streams the output of containers, merged from all nodes. It needs no leader.
//
// History searches running and removed containers. Service reads only the current containers of one
// service, as the nodes and clients of earlier releases expect, and the runs of jobs.
package logs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner"
	"orch/fsm"
)

// Service streams the logs of containers on this node and, by querying them, on other nodes.
type Service struct {
	Self   string
	Views  *cluster.Views
	Peers  *cluster.Peers
	Runner *runner.Runner
}

// Logs writes the logs of the matching containers to w. With q.Follow it also includes containers
// that start later, as replacements or new replicas.
func (s *Service) Logs(ctx context.Context, q api.LogQuery, w io.Writer) error {
	if q.Before && q.Local && q.Follow && !s.Views.IsLeader() {
		// The requesting node may have seen the command start before this one.
		timeoutCtx, cancel := context.WithTimeout(ctx, cluster.CatchUpTimeout)
		_ = s.Peers.WaitCaughtUp(timeoutCtx) // logs need no leader
		cancel()
	}

	changed, unsubscribe := s.Views.Store.Subscribe()
	defer unsubscribe()

	r := &logStreams{service: s, query: q, lines: &lineWriter{w: w}, seen: map[logSource]bool{}}
	defer r.running.Wait()

	for first := true; ; first = false {
		v := s.Views.Committed()
		wantsWholeService := q.Number == 0 && !q.Local // that includes its before command
		if q.Before || wantsWholeService {
			r.startTask(ctx, v, first)
		}

		for _, row := range v.RowsWithFinished(q.Service) {
			matchesNumber := q.Number == 0 || q.Number == row.Number
			matchesNode := !q.Local || row.Node == s.Self
			if !q.Before && matchesNumber && matchesNode {
				r.startRow(ctx, row, first)
			}
		}

		if _, exists := v.Service(q.Service); !q.Follow || q.Local || !exists {
			r.running.Wait()
			return errors.Join(r.errs...)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// logSource identifies one generation of a row or, with number 0, one attempt at a before command.
type logSource struct {
	number     int
	created    uint64
	generation uint64
}

func rowLogSource(row fsm.Container) logSource {
	return logSource{row.Number, row.Created, row.Generation}
}

// logStreams are the logs that are being copied for one query.
type logStreams struct {
	service *Service
	query   api.LogQuery
	lines   *lineWriter
	seen    map[logSource]bool
	running sync.WaitGroup

	mu   sync.Mutex
	errs []error
}

// startRow starts copying a row's log, once for each generation. The query's tail applies only to
// containers that existed when it began.
func (s *logStreams) startRow(ctx context.Context, row fsm.Container, first bool) {
	g := rowLogSource(row)
	follows := s.query.Follow && !s.query.Local
	starting := follows && (row.Observed == fsm.Pending || row.Observed == fsm.Starting)
	wanted := first || row.Observed == fsm.Running
	if s.seen[g] || starting || !wanted {
		return
	}
	s.seen[g] = true
	q := s.query
	if !first {
		q.Tail = 0
	}
	s.copyInBackground(ctx, fmt.Sprintf("%s/%d on %s", row.Service, row.Number, row.Node), func() error {
		return s.service.rowLogs(ctx, q, row, s.lines)
	})
}

// startTask starts copying the log of the service's last before command, once for each attempt.
func (s *logStreams) startTask(ctx context.Context, v *fsm.State, first bool) {
	q := s.query
	sv, _ := v.Service(q.Service)
	node, _ := v.Node(sv.Task.Node)
	g := logSource{0, sv.Task.Build, uint64(sv.Task.Attempt)}
	isUp := node.ID != "" && node.Status != fsm.NodeDead && node.Status != fsm.NodeLeft

	mayForward := !q.Local && isUp && v.AtLevel() >= fsm.TaskLevel
	reachable := sv.Task.Node == s.service.Self || mayForward
	if s.seen[g] || !reachable {
		return
	}

	s.seen[g] = true
	if !first {
		q.Tail = 0
	}

	s.copyInBackground(ctx, fmt.Sprintf("%s/before on %s", sv.Name, sv.Task.Node), func() error {
		return s.service.taskLogs(ctx, q, sv.Task.Node, s.lines)
	})
}

// copyInBackground runs copyOutput in a goroutine and reports its error.
func (s *logStreams) copyInBackground(ctx context.Context, source string, copyOutput func() error) {
	follows := s.query.Follow && !s.query.Local
	s.running.Go(func() {
		err := copyOutput()
		if err == nil || ctx.Err() != nil {
			return
		}
		err = fmt.Errorf("%s: %w", source, err)
		if follows { // the stream has no end at which to report the error
			out := s.lines.prefixed("orchd: ")
			fmt.Fprintln(out, err)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.errs = append(s.errs, err)
	})
}

func (s *Service) rowLogs(ctx context.Context, q api.LogQuery, row fsm.Container, lines *lineWriter) error {
	if row.Node == s.Self {
		out := lines.prefixed(fmt.Sprintf("%s/%d | ", row.Service, row.Number))
		defer out.flush()
		options := runner.Output{Follow: q.Follow, Lines: q.Tail, Since: q.Since, Times: q.Times}
		err := s.Runner.Logs(ctx, row.Service, row.Number, options, out)
		if errors.Is(err, runner.ErrNoContainer) && !q.Follow { // no output is missing, so the query has not failed
			_, err = fmt.Fprintln(lines.prefixed("orchd: "), err)
		}
		return err
	}

	read := func(ctx context.Context, q api.LogQuery, w io.Writer) error {
		c, err := s.Peers.Client(row.Node)
		if err != nil {
			return err
		}
		return c.Logs(ctx, q, w)
	}

	out := lines.prefixed("")
	defer out.flush()

	q.Number, q.Local = row.Number, true
	if !q.Follow {
		return read(ctx, q, out)
	}

	rows := func() []fsm.Container { return s.Views.Committed().RowsWithFinished(row.Service) }
	(&resumingLog{row: row, query: q, rows: rows, read: read, out: out}).follow(ctx)
	return nil
}

func (s *Service) taskLogs(ctx context.Context, q api.LogQuery, node string, lines *lineWriter) error {
	if node == s.Self {
		out := lines.prefixed(q.Service + "/before | ")
		defer out.flush()
		return s.Runner.TaskLogs(ctx, q.Service, runner.Output{Follow: q.Follow, Lines: q.Tail, Since: q.Since, Times: q.Times}, out)
	}
	c, err := s.Peers.Client(node)
	if err != nil {
		return err
	}
	out := lines.prefixed("")
	defer out.flush()
	q.Before, q.Local = true, true
	return c.Logs(ctx, q, out)
}

// SavedOutput implements Config.Saved.
func (s *Service) SavedOutput(ctx context.Context, service string, number int, o runner.Output, w io.Writer) error {
	if number == 0 {
		return s.Runner.TaskLogs(ctx, service, o, w)
	}
	if err := s.Runner.Logs(ctx, service, number, o, w); !errors.Is(err, runner.ErrNoContainer) {
		return err
	}
	return nil
}

// JobLogs writes the output of a run, which only the node that ran it has.
func (s *Service) JobLogs(ctx context.Context, q api.JobLogQuery, node string, w io.Writer) error {
	if node == s.Self {
		out := (&lineWriter{w: w}).prefixed("")
		defer out.flush()
		return s.Runner.JobLogs(ctx, q.Service, q.Job, q.Run, runner.Output{Follow: q.Follow, Lines: q.Tail, Since: q.Since, Times: q.Times}, out)
	}
	if n, member := s.Views.View().Node(node); q.Local || !member || n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
		return fmt.Errorf("%w from node %s, which has the output", api.ErrUnreachable, node)
	}
	c, err := s.Peers.Client(node)
	if err != nil {
		return err
	}
	q.Local = true
	return c.JobLogs(ctx, q, w)
}

// crashLogTimeout bounds the query to one node, so that a hanging node does not hide the others'
// results.
const crashLogTimeout = 3 * time.Second

// CrashLogs returns the last output of dead containers. It is stored on the nodes that ran them, so
// each node is queried.
func (s *Service) CrashLogs(ctx context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	own, err := s.Runner.CrashLogs(q.Service, q.Number, q.Tail)
	if err != nil {
		return nil, err
	}

	out := make([]api.CrashLog, len(own))
	for i, l := range own {
		out[i] = api.CrashLog(l)
	}

	if q.Local {
		return out, nil
	}

	var mu sync.Mutex
	var requests sync.WaitGroup
	q.Local = true

	for _, x := range s.Views.Committed().Nodes {
		if x.ID == s.Self || x.Status == fsm.NodeLeft {
			continue
		}

		requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, crashLogTimeout)
			defer cancel()
			crashLogs, err := s.Peers.ClientAt(x.APIAddr).CrashLogs(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				crashLogs = []api.CrashLog{{Service: q.Service, Node: x.ID, How: "unknown: " + err.Error()}}
			}
			out = append(out, crashLogs...)
		})
	}
	requests.Wait()

	slices.SortFunc(out, func(a, b api.CrashLog) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), a.Ended.Compare(b.Ended), cmp.Compare(a.Node, b.Node))
	})

	return out, nil
}

// lineWriter merges several sources into one writer, a whole line at a time.
type lineWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lineWriter) prefixed(prefix string) *prefixWriter {
	return &prefixWriter{to: l, prefix: prefix}
}

type prefixWriter struct {
	to     *lineWriter
	prefix string
	rest   []byte
}

func (p *prefixWriter) Write(b []byte) (int, error) {
	p.rest = append(p.rest, b...)
	for {
		i := bytes.IndexByte(p.rest, '\n')
		if i < 0 && len(p.rest) < archive.MaxLine {
			return len(b), nil
		}
		if i < 0 {
			i, p.rest = len(p.rest), append(p.rest, '\n')
		}
		if err := p.writeLine(p.rest[:i+1]); err != nil {
			return 0, err
		}
		p.rest = p.rest[i+1:]
	}
}

func (p *prefixWriter) writeLine(b []byte) error {
	p.to.mu.Lock()
	defer p.to.mu.Unlock()
	_, err := p.to.w.Write(append([]byte(p.prefix), b...))
	return err
}

func (p *prefixWriter) flush() {
	if len(p.rest) > 0 {
		p.writeLine(append(p.rest, '\n')) // a failure means that the reader is gone
	}
}
