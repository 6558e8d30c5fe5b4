package worker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/agent/whole"
	"orch/fsm"
)

// Limits of what is kept of dead containers.
const (
	crashLogLines = 1000
	crashLogSize  = 256 << 10 // bytes of one container
	maxCrashLogs  = 100       // the oldest goes when there are more
	// crashLogTimeout bounds the question: the next container waits for it where the port is
	// still held. A busy engine takes seconds, as it then does to kill and to start.
	crashLogTimeout = 5 * time.Second
)

// LastWords is what a dead container printed at last, and how it ended. It stays on the node
// that ran it, for it may hold secrets.
type LastWords struct {
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Node       string    `json:"node"`
	Ended      time.Time `json:"ended"`
	How        string    `json:"how"`
	Text       string    `json:"text"`
}

// crashedContainer is a container that has died, or is replaced because it was not well.
type crashedContainer struct {
	container Container
	died      bool // by itself, as far as is known
	killed    time.Time
	log       LastWords
}

// captureCrashLog asks for the last words of a container before it is removed; nil is one that only
// ends as ordered.
func (w *Worker) captureCrashLog(ctx context.Context, k rowKey, row *fsm.Container, c Container) *crashedContainer {
	l := &crashedContainer{container: c, died: c.hasExited() && c.State != stateCreated && c.State != stateRemoving, killed: time.Now()}
	l.log = LastWords{Service: k.service, Number: k.number, Generation: versionOf(c).generation, Node: w.cfg.Node, Ended: l.killed}
	if !l.died {
		if row == nil || row.Desired != fsm.Running || !isNewer(versionOfRow(row), versionOf(c)) {
			return nil
		}
		l.log.How = row.Reason
	}
	if w.cfg.WordsDir == "" {
		return l
	}
	ctx, cancel := context.WithTimeout(ctx, crashLogTimeout)
	defer cancel()
	var text bytes.Buffer
	if err := w.engine.Logs(ctx, c.ID, Output{Lines: crashLogLines}, &text); err != nil {
		w.log.Warn("last words not heard", "service", k.service, "number", k.number, "reason", err)
	}
	l.log.Text = lastBytes(text.String(), crashLogSize)
	return l
}

// lastBytes cuts text down to its last n bytes at most, whole lines where it has any.
func lastBytes(text string, n int) string {
	if len(text) <= n {
		return text
	}
	text = text[len(text)-n:]
	if _, whole, ok := strings.Cut(text, "\n"); ok && whole != "" {
		return whole
	}
	return text
}

// recordCrash keeps the last words of a container that is gone, and has an event tell how it ended.
// By now it is known whether that was before it was killed.
func (w *Worker) recordCrash(ctx context.Context, k rowKey, m *rowState, l *crashedContainer) {
	w.mu.Lock()
	d := w.exits[l.container.ID]
	w.mu.Unlock()
	if !l.died && d.exitedBefore(l.killed) {
		l.container, l.died = d.applyTo(l.container), true
	}
	if l.died {
		l.log.How = exitReason(l.container)
		if m.exitReported != versionOf(l.container) {
			w.reportExit(ctx, k, l.container)
		}
	}
	if w.cfg.WordsDir == "" {
		return
	}
	if err := w.saveCrashLog(l.log); err != nil {
		w.log.Warn("last words not kept", "service", k.service, "number", k.number, "reason", err)
	}
}

func (w *Worker) saveCrashLog(l LastWords) error {
	b, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(w.cfg.WordsDir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(w.cfg.WordsDir, fmt.Sprintf("%s-%d.json", l.Service, l.Number))
	if err := whole.Write(path, b); err != nil {
		return err
	}
	return w.pruneCrashLogs()
}

// pruneCrashLogs removes the oldest files beyond maxCrashLogs.
func (w *Worker) pruneCrashLogs() error {
	list, err := os.ReadDir(w.cfg.WordsDir)
	if err != nil || len(list) <= maxCrashLogs {
		return err
	}
	age := func(e os.DirEntry) int64 {
		info, err := e.Info()
		if err != nil {
			return 0 // gone since
		}
		return info.ModTime().UnixNano()
	}
	slices.SortFunc(list, func(a, b os.DirEntry) int { return cmp.Compare(age(a), age(b)) })
	for _, e := range list[:len(list)-maxCrashLogs] {
		if err := os.Remove(filepath.Join(w.cfg.WordsDir, e.Name())); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// LastWords returns what is kept on this node of a service's dead containers, by number; a
// number other than 0 asks for that one alone. Tail bounds the lines of each; 0 is all.
func (w *Worker) LastWords(service string, number, tail int) ([]LastWords, error) {
	list, err := os.ReadDir(w.cfg.WordsDir)
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("last words: %w", err)
	}
	var out []LastWords
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), service+"-") || !strings.HasSuffix(e.Name(), ".json") {
			continue
		}
		b, err := os.ReadFile(filepath.Join(w.cfg.WordsDir, e.Name()))
		if os.IsNotExist(err) {
			continue
		}
		var l LastWords
		if err == nil {
			err = json.Unmarshal(b, &l)
		}
		if err != nil {
			return nil, fmt.Errorf("last words: %s: %w", e.Name(), err)
		}
		if l.Service == service && (number == 0 || l.Number == number) {
			l.Text = lastLines(l.Text, tail)
			out = append(out, l)
		}
	}
	slices.SortFunc(out, func(a, b LastWords) int { return cmp.Compare(a.Number, b.Number) })
	return out, nil
}

// lastLines cuts text down to its last n lines; 0 is all.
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

// reportExit notes how a container ended whose row the leader had begun anew before: it
// noticed first, and knows only that nothing answered. A former life of this daemon may have
// told it.
func (w *Worker) reportExit(ctx context.Context, k rowKey, c Container) {
	for _, e := range w.views.View().Events {
		if e.Kind == "died" && e.Service == k.service && e.Number == k.number && e.Node == w.cfg.Node && e.At >= c.Created.UnixMilli() {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	why := fmt.Sprintf("generation %d: %s", versionOf(c).generation, exitReason(c))
	if _, err := w.proposer.Propose(ctx, fsm.Note{ID: "died-" + c.ID, What: "died", Service: k.service, Number: k.number, Node: w.cfg.Node, Reason: why}); err != nil {
		w.log.Debug("death not noted", "service", k.service, "number", k.number, "reason", err)
	}
}
