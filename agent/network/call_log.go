package network

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

const (
	// maxCalls limits the pairs of caller and callee that a node remembers.
	maxCalls = 4096
	// callsTimeout is how long a listing waits for another node.
	callsTimeout = 3 * time.Second
)

// callLog remembers in memory which of this node's containers called which service.
type callLog struct {
	mu      sync.Mutex
	since   time.Time // no call since then has been forgotten
	entries map[callKey]*callTimes
	conns   map[*openCall]struct{}
}

type callKey struct {
	from   caller
	callee string
}

type callTimes struct{ last, lastRefused time.Time }

func (t *callTimes) newest() time.Time {
	if t.last.After(t.lastRefused) {
		return t.last
	}
	return t.lastRefused
}

// openCall is a connection that the proxy is serving.
type openCall struct {
	callKey
	conn *net.TCPConn
}

func newCallLog() *callLog {
	return &callLog{since: time.Now(), entries: map[callKey]*callTimes{}, conns: map[*openCall]struct{}{}}
}

func (l *callLog) open(conn *net.TCPConn, from caller, callee string) *openCall {
	call := &openCall{callKey{from, callee}, conn}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[call] = struct{}{}
	return call
}

// identify records a call once its caller is known, which may be after it has ended.
func (l *callLog) identify(call *openCall, from caller) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call.from = from
	l.entry(call.callKey).last = time.Now()
}

func (l *callLog) close(call *openCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, call)
	if times := l.entries[call.callKey]; times != nil {
		times.last = time.Now()
	}
}

func (l *callLog) refuse(from caller, callee string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entry(callKey{from, callee}).lastRefused = time.Now()
}

// entry finds or adds an entry. The caller holds l.mu.
func (l *callLog) entry(key callKey) *callTimes {
	if times := l.entries[key]; times != nil {
		return times
	}
	if len(l.entries) >= maxCalls { // dropping a quarter makes this rare
		keys := slices.SortedFunc(maps.Keys(l.entries), func(a, b callKey) int { return l.entries[a].newest().Compare(l.entries[b].newest()) })
		l.since = l.entries[keys[maxCalls/4]].newest()
		for _, old := range keys[:maxCalls/4] {
			delete(l.entries, old)
		}
	}
	l.entries[key] = &callTimes{}
	return l.entries[key]
}

// endForbidden shuts down the connections that are not allowed. The proxy then closes them.
func (l *callLog) endForbidden(allowed func(from caller, callee string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	decided := map[callKey]bool{}
	for call := range l.conns {
		if _, ok := decided[call.callKey]; !ok {
			decided[call.callKey] = allowed(call.from, call.callee)
		}
		if !decided[call.callKey] {
			call.conn.CloseRead() // both fail only on a connection that has ended
			call.conn.CloseWrite()
		}
	}
}

// forgetRemoved drops the calls from and to services and projects that have been removed.
func (l *callLog) forgetRemoved(v *fsm.State) {
	exists := func(service string) bool { _, ok := v.Service(service); return ok }
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.entries, func(k callKey, _ *callTimes) bool {
		if k.from.service != "" {
			return !exists(k.callee) || !exists(k.from.service)
		}
		_, hasProject := v.Project(k.from.project)
		projectRemoved := k.from.project != "" && !hasProject
		return !exists(k.callee) || projectRemoved
	})
}

// countOpen returns the number of connections of each call that has any.
func (l *callLog) countOpen() map[callKey]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := map[callKey]int{}
	for call := range l.conns {
		open[call.callKey]++
	}
	return open
}

func (l *callLog) list() (calls []api.Call, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := map[callKey]int{}
	for call := range l.conns {
		open[call.callKey]++
		l.entry(call.callKey).last = time.Now()
	}
	for key, times := range l.entries {
		if key.from != (caller{}) {
			calls = append(calls, api.Call{Caller: key.from.service, CallerProject: key.from.project, Callee: key.callee,
				Last: times.last, LastRefused: times.lastRefused, Open: open[key]})
		}
	}
	return calls, l.since
}

// Calls implements server.CallReporter.
func (n *Network) Calls(ctx context.Context, local bool) api.Calls {
	own, since := n.calls.log.list()
	own = append(own, n.predecessorCalls()...)
	all := api.Calls{Calls: own, Since: map[string]time.Time{n.cfg.NodeID: since}}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, node := range n.views.View().Nodes {
		if local || node.ID == n.cfg.NodeID || node.Status == fsm.NodeLeft {
			continue
		}

		requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, callsTimeout)
			defer cancel()

			theirs, err := n.member.Peers.ClientAt(node.APIAddr).NodeCalls(ctx)
			mu.Lock()
			defer mu.Unlock()

			if err != nil {
				all.Missing = append(all.Missing, node.ID)
				return
			}

			all.Calls = append(all.Calls, theirs.Calls...)
			maps.Copy(all.Since, theirs.Since)
		})
	}
	requests.Wait()

	slices.Sort(all.Missing)
	return all
}
