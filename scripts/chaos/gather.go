package chaos

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
	"orch/scripts/chaos/observed"
	"orch/scripts/machines"
	"orch/scripts/testcluster"
)

// aftermath is how long what was left behind may take to go: containers without a row 30 s, and
// some for the rest of the state to stand still.
const aftermath = 45 * time.Second

// looks are the newest of each machine.
func (r *run) looks() map[*machines.Machine]observed.Look {
	all := map[*machines.Machine]observed.Look{}
	for m, eye := range r.eyes {
		all[m] = eye.last()
	}
	return all
}

// rest is what the machines take while nothing is done to them.
func (r *run) rest() (map[*machines.Machine]observed.Look, error) {
	all := r.looks()
	for m, l := range all {
		if err := room(r.ctx, m, &l); err != nil {
			return nil, err
		}
		all[m] = l
	}
	return all, nil
}

// room notes what a machine's disk holds of its node.
func room(ctx context.Context, m *machines.Machine, l *observed.Look) error {
	text, err := m.Do(ctx, "du -sm --exclude=volumes /var/lib/orchd | cut -f 1; docker ps -a --filter label=orch.service --format '{{.Names}} {{.State}}'")
	if err == nil {
		l.Dead = dead(text)
		_, err = fmt.Sscan(text, &l.Disk)
	}
	return err
}

// dead counts the containers of a listing that do not run, but for a spare for each that does.
func dead(listing string) int {
	count := func(end string) int { return strings.Count(listing+"\n", end+"\n") }
	return count(" created") + count(" exited") + count(" dead") - min(count("-spare created"), count(" running"))
}

// gather looks at what the nodes hold, until nothing is wrong with that or its time is over.
func (r *run) gather(rest map[*machines.Machine]observed.Look) {
	ctx, cancel := context.WithTimeout(r.ctx, aftermath)
	defer cancel()
	testcluster.Until(ctx, time.Second, func() error {
		r.record.Left, r.record.Nodes, r.record.Elections = nil, nil, nil
		looks := r.looks()
		for _, m := range r.Machines {
			again := looks[m]
			if err := room(r.ctx, m, &again); err != nil {
				again.Fault = err.Error()
			}
			r.record.Nodes = append(r.record.Nodes, Node{ID: m.Instance, IP: m.IP, Rest: rest[m], Again: again})
			held, err := left(r.ctx, m)
			if err != nil {
				r.say("%5.1f s  %s: %v", r.since(), m.Instance, err)
				continue
			}
			r.record.Left = append(r.record.Left, held)
			r.record.Elections = append(r.record.Elections, elections(r.ctx, m)...)
			if sv, ok := held.State.Service(service); ok {
				r.record.Wanted = cmp.Or(sv.Manual, sv.Decision.Desired)
				r.record.Counted = sv.Buckets
			}
		}
		if wrong := slices.Concat(equal(r.record), containers(r.record), atRest(r.record)); len(wrong) > 0 {
			return errors.New(wrong[0])
		}
		return nil
	}) // what is still wrong then is for the verifiers
}

// left asks a node for its state, and its engine for the containers that run.
func left(ctx context.Context, m *machines.Machine) (l Left, err error) {
	l.Node = m.Instance
	text, err := m.Do(ctx, "set -o pipefail; curl -fsS -m 5 --unix-socket /run/orchd/orchd.sock 'http://orchd/v1/snapshot?stale=1' | tar -xO state.bin | base64 -w0")
	if err != nil {
		return l, err
	}
	if l.Bytes, err = base64.StdEncoding.DecodeString(text); err != nil {
		return l, err
	}
	if l.State, err = fsm.ReadSnapshot(bytes.NewReader(l.Bytes)); err != nil {
		return l, err
	}
	text, err = m.Do(ctx, `docker ps --filter label=orch.service --format '{{.Names}}|{{.Label "orch.service"}}|{{.Label "orch.number"}}|{{.Ports}}'`)
	for line := range strings.Lines(text) {
		l.Containers = append(l.Containers, containerOf(strings.TrimSpace(line)))
	}
	return l, err
}

// published finds the port of the machine in what the engine says of ports.
var published = regexp.MustCompile(`:(\d+)->`)

func containerOf(line string) (c Container) {
	words := strings.SplitN(line+"|||", "|", 4)
	c.Name, c.Service = words[0], words[1]
	c.Number, _ = strconv.Atoi(words[2])
	if found := published.FindStringSubmatch(words[3]); found != nil {
		c.Port, _ = strconv.Atoi(found[1])
	}
	return c
}

// won is the line that Raft logs.
var won = regexp.MustCompile(`(?m)^(\d+)\.(\d{6}) .*election won.*term=(\d+)`)

// elections that a node has won, as its journal has them.
func elections(ctx context.Context, m *machines.Machine) (all []Election) {
	text, err := m.Do(ctx, "journalctl --no-pager -o short-unix -u orchd | grep 'election won'")
	if err != nil {
		return nil // it has won none
	}
	for _, found := range won.FindAllStringSubmatch(text, -1) {
		term, _ := strconv.ParseUint(found[3], 10, 64)
		at, _ := strconv.ParseInt(found[1]+found[2], 10, 64)
		all = append(all, Election{term, m.Instance, at})
	}
	return all
}

// newestLine is the ledger as a machine has it.
func newestLine(ctx context.Context, m *machines.Machine) (v Version, err error) {
	out, err := m.Do(ctx, "orchctl history "+ledger+" -o json")
	if err != nil {
		return v, err
	}
	var all []Version
	if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) == 0 {
		return v, errors.Join(err, fmt.Errorf("the history of %s: %.200s", ledger, out))
	}
	return all[0], nil
}
