package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// Limits of the crash logs.
const (
	crashLogLines = 1000
	crashLogSize  = 256 << 10 // bytes per container, and the rest of the first line
	maxCrashLogs  = 100       // the oldest are removed first
	// crashLogTimeout limits reading a log, because the replacement waits for that if the port is
	// still held. A busy engine takes seconds, as it does for a kill or a start.
	crashLogTimeout = 5 * time.Second
)

// CrashLog is the last output of a failed container, and how it exited. It is stored only on the
// node that ran the container, because it may contain secrets.
type CrashLog struct {
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Node       string    `json:"node"`
	Ended      time.Time `json:"ended"`
	How        string    `json:"how"`
	Text       string    `json:"text"`
}

// crashedContainer is a container that has exited, or is being replaced because it is unhealthy.
type crashedContainer struct {
	container Container
	died      bool // it exited on its own, as far as is known
	stopped   bool // it gets its stop signal, so an exit code of its own is no crash
	resolved  bool // died is final
	killed    time.Time
	log       CrashLog
}

// captureCrashLog reads a container's last output before it is removed. It returns nil for a
// container that is only being stopped on request, has completed, or was read when its run ended.
func (r *Runner) captureCrashLog(ctx context.Context, k rowKey, row *fsm.Container, c Container) *crashedContainer {
	if record, _ := r.records.get(c.ID); record.Run.Ended {
		return nil
	}
	if completed := r.saveFinishedOutput(ctx, k, c); completed {
		return nil
	}

	crashed := &crashedContainer{container: c,
		died: hasExited(c) && c.State != stateCreated && c.State != stateRemoving, killed: time.Now()}
	crashed.log = CrashLog{Service: k.service, Number: k.number, Generation: versionOf(c).generation,
		Node: r.cfg.Node, Ended: crashed.killed}
	if !crashed.died && stopsAsUnhealthy(row) {
		crashed.stopped = true
		crashed.log.How = row.Restarts.Reason
	} else if !crashed.died {
		if row == nil || row.Desired != fsm.Running || !isNewer(versionOfRow(row), versionOf(c)) {
			return nil
		}
		crashed.log.How = row.Reason
	}

	if r.cfg.CrashLogDir == "" {
		return crashed
	}

	ctx, cancel := context.WithTimeout(ctx, crashLogTimeout)
	defer cancel()

	var text tailBuffer
	if err := r.engine.Logs(ctx, c.ID, Output{Lines: crashLogLines, Since: c.Restart.At}, &text); err != nil {
		r.log.Warn("failed to read crash log", "service", k.service, "number", k.number, "reason", err)
	}

	crashed.log.Text = text.String()
	return crashed
}

// stopsAsUnhealthy reports whether a row drains or stops because of RestartUnhealthy.
func stopsAsUnhealthy(row *fsm.Container) bool {
	return row != nil && row.Recovering && row.NextNode != ""
}

// lastBytes returns the lines that have the last n bytes of text. It cuts only a line that exceeds the
// engine's limit.
func lastBytes(text string, n int) string {
	if len(text) <= n {
		return text
	}
	start := strings.LastIndexByte(text[:len(text)-n], '\n') + 1
	return text[max(start, len(text)-n-engine.MaxLogLine):]
}

// resolveExit finds out whether a container that has been killed had exited before.
func (r *Runner) resolveExit(crashed *crashedContainer) {
	if crashed.resolved {
		return
	}
	crashed.resolved = true

	r.mu.Lock()
	exit := r.exits[crashed.container.ID]
	r.mu.Unlock()

	if !crashed.died && !crashed.stopped && exit.exitedBefore(crashed.killed) {
		crashed.container, crashed.died = r.witness.withKillHint(exit.applyTo(crashed.container)), true
	}
}

// recordCrash saves the crash log of a container that has ended, and reports its exit in an event.
func (r *Runner) recordCrash(ctx context.Context, k rowKey, state *rowState, crashed *crashedContainer) {
	r.resolveExit(crashed)
	if crashed.died {
		crashed.log.How = exitReason(crashed.container)
		if state.exitReported != versionOf(crashed.container) {
			r.reportExit(ctx, k, crashed.container)
		}
	}

	if r.cfg.CrashLogDir == "" {
		return
	}

	if err := r.saveCrashLog(crashed.log); err != nil {
		r.log.Warn("failed to save crash log", "service", k.service, "number", k.number, "reason", err)
	}
}

func (r *Runner) saveCrashLog(l CrashLog) error {
	b, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.cfg.CrashLogDir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(r.cfg.CrashLogDir, fmt.Sprintf("%s-%d.json", l.Service, l.Number))
	if err := disk.WriteAtomically(path, b); err != nil {
		return err
	}
	return r.pruneCrashLogs()
}

// pruneCrashLogs removes the oldest files beyond maxCrashLogs.
func (r *Runner) pruneCrashLogs() error {
	list, err := os.ReadDir(r.cfg.CrashLogDir)
	list = slices.DeleteFunc(list, os.DirEntry.IsDir) // see sweepJobOutput
	if err != nil || len(list) <= maxCrashLogs {
		return err
	}

	modTime := func(e os.DirEntry) int64 {
		info, err := e.Info()
		if err != nil {
			return 0 // removed in the meantime
		}
		return info.ModTime().UnixNano()
	}
	slices.SortFunc(list, func(a, b os.DirEntry) int { return cmp.Compare(modTime(a), modTime(b)) })

	for _, e := range list[:len(list)-maxCrashLogs] {
		if err := os.Remove(filepath.Join(r.cfg.CrashLogDir, e.Name())); err != nil && !os.IsNotExist(err) {
			return err
		}
	}

	return nil
}

// CrashLogs returns a service's crash logs on this node, sorted by container number. If number is
// not 0, it returns only that container's log. tail limits the lines of each log, and 0 means all.
func (r *Runner) CrashLogs(service string, number, tail int) ([]CrashLog, error) {
	list, err := os.ReadDir(r.cfg.CrashLogDir)
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("read crash logs: %w", err)
	}

	var out []CrashLog
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), service+"-") || !strings.HasSuffix(e.Name(), ".json") {
			continue
		}

		b, err := os.ReadFile(filepath.Join(r.cfg.CrashLogDir, e.Name()))
		if os.IsNotExist(err) {
			continue
		}

		var l CrashLog
		if err == nil {
			err = json.Unmarshal(b, &l)
		}
		if err != nil {
			return nil, fmt.Errorf("read crash log %s: %w", e.Name(), err)
		}

		if l.Service == service && (number == 0 || l.Number == number) {
			l.Text = lastLines(l.Text, tail)
			out = append(out, l)
		}
	}

	slices.SortFunc(out, func(a, b CrashLog) int { return cmp.Compare(a.Number, b.Number) })
	return out, nil
}

// lastLines returns the last n lines of text, or all of it if n is 0.
func lastLines(text string, n int) string {
	lines := strings.SplitAfter(text, "\n")
	if last := len(lines) - 1; lines[last] == "" {
		lines = lines[:last]
	}
	if n <= 0 || len(lines) <= n {
		return text
	}
	return strings.Join(lines[len(lines)-n:], "")
}

// reportExit records an event for the exit of a container that the leader has already replaced. In
// that case the leader noticed first, and knows only that the health check failed. An earlier run
// of the daemon may have recorded the event already.
func (r *Runner) reportExit(ctx context.Context, k rowKey, c Container) {
	for _, e := range r.views.View().Events {
		sameRow := e.Service == k.service && e.Number == k.number && e.Node == r.cfg.Node
		isRowsReport := e.Kind == "died" && e.ID == "" // a note may be a late one about the run before
		if isRowsReport && sameRow && e.At >= lastStart(c).UnixMilli() {
			return
		}
	}

	id := "died-" + c.ID
	if !c.Restart.At.IsZero() {
		id = fmt.Sprintf("died-%.12s-%d", c.ID, c.Restart.At.UnixMilli())
	}

	reason := fmt.Sprintf("generation %d: %s", versionOf(c).generation, exitReason(c))
	if err := r.proposeNote(ctx, fsm.Note{ID: id, What: "died", Service: k.service,
		Number: k.number, Node: r.cfg.Node, Reason: reason, Code: causeOfExit(c)}); err != nil {
		r.log.Debug("failed to report container exit", "service", k.service, "number", k.number, "reason", err)
	}
}
