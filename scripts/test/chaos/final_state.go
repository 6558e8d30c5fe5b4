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
	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// cleanupTimeout is how long leftovers may remain: 30 s for containers without a row, plus time for
// the state to settle.
const cleanupTimeout = 45 * time.Second

// leakTimeout is how long resource use may stay high. Each new leader looks for snapshots in S3, and
// the AWS SDK keeps the connection that fetched its credentials for 90 s.
const leakTimeout = 100 * time.Second

// latestSamples returns the latest sample of each machine.
func (r *caseRun) latestSamples() map[*machines.Machine]observed.Sample {
	all := map[*machines.Machine]observed.Sample{}
	for m, watcher := range r.watchers {
		all[m] = watcher.last()
	}
	return all
}

// baselineSamples returns the resource use of the machines before any fault.
func (r *caseRun) baselineSamples() (map[*machines.Machine]observed.Sample, error) {
	all := r.latestSamples()
	for m, sample := range all {
		if err := addDiskUsage(r.ctx, m, &sample); err != nil {
			return nil, err
		}
		all[m] = sample
	}
	return all, nil
}

// addDiskUsage adds the size of the data directory and the number of dead containers to a sample.
func addDiskUsage(ctx context.Context, m *machines.Machine, sample *observed.Sample) error {
	text, err := m.Exec(ctx, "du -sm --exclude=volumes /var/lib/orchd | cut -f 1; docker ps -a --filter label=orch.service --format '{{.Names}} {{.State}}'")
	if err == nil {
		sample.Dead = countDeadContainers(text)
		_, err = fmt.Sscan(text, &sample.Disk)
	}
	return err
}

// countDeadContainers counts the containers in a listing that are not running, allowing one spare
// for each running container.
func countDeadContainers(listing string) int {
	count := func(end string) int { return strings.Count(listing+"\n", end+"\n") }
	return count(" created") + count(" exited") + count(" dead") - min(count("-spare created"), count(" running"))
}

// collectFinalState reads the final state of the nodes until it passes the checks or their time
// is up.
func (r *caseRun) collectFinalState(baseline map[*machines.Machine]observed.Sample) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.ctx, leakTimeout)
	defer cancel()
	testcluster.Poll(ctx, time.Second, func() error {
		r.record.FinalStates, r.record.Nodes, r.record.Elections = nil, nil, nil
		samples := r.latestSamples()
		for _, m := range r.Machines {
			after := samples[m]
			if err := addDiskUsage(r.ctx, m, &after); err != nil {
				after.Fault = err.Error()
			}
			r.record.Nodes = append(r.record.Nodes, Node{ID: m.Instance, IP: m.IP, Before: baseline[m], After: after})
			final, err := readFinalState(r.ctx, m)
			if err != nil {
				r.logf("%5.1f s  %s: %v", r.elapsedSeconds(), m.Instance, err)
				continue
			}
			r.record.FinalStates = append(r.record.FinalStates, final)
			r.record.Elections = append(r.record.Elections, readElections(r.ctx, m)...)
			if sv, ok := final.State.Service(serviceName); ok {
				r.record.Wanted = cmp.Or(sv.Manual, sv.Decision.Desired)
				r.record.Counted = sv.Buckets
			}
		}
		violations := slices.Concat(checkEqualState(r.record), checkContainers(r.record))
		if len(violations) > 0 && time.Since(began) >= cleanupTimeout {
			cancel()
		}
		if violations = append(violations, checkNoLeaks(r.record)...); len(violations) > 0 {
			return errors.New(violations[0])
		}
		return nil
	}) // Verify reports any remaining problem
}

// readFinalState fetches a node's state and the containers that run in its engine.
func readFinalState(ctx context.Context, m *machines.Machine) (final FinalState, err error) {
	final.Node = m.Instance
	text, err := m.Exec(ctx, "set -o pipefail; curl -fsS -m 5 --unix-socket /run/orchd/orchd.sock 'http://orchd/v1/snapshot?stale=1' | tar -xO state.bin | base64 -w0")
	if err != nil {
		return final, err
	}
	if final.Bytes, err = base64.StdEncoding.DecodeString(text); err != nil {
		return final, err
	}
	if final.State, err = fsm.ReadSnapshot(bytes.NewReader(final.Bytes)); err != nil {
		return final, err
	}
	text, err = m.Exec(ctx, `docker ps --filter label=orch.service --format '{{.Names}}|{{.Label "orch.service"}}|{{.Label "orch.number"}}|{{.Ports}}'`)
	for line := range strings.Lines(text) {
		final.Containers = append(final.Containers, parseContainer(strings.TrimSpace(line)))
	}
	return final, err
}

// publishedPortRE matches the host port in the Ports column of docker ps.
var publishedPortRE = regexp.MustCompile(`:(\d+)->`)

func parseContainer(line string) (c Container) {
	fields := strings.SplitN(line+"|||", "|", 4)
	c.Name, c.Service = fields[0], fields[1]
	c.Number, _ = strconv.Atoi(fields[2])
	if found := publishedPortRE.FindStringSubmatch(fields[3]); found != nil {
		c.Port, _ = strconv.Atoi(found[1])
	}
	return c
}

// electionWonRE matches the line that Raft logs after winning an election.
var electionWonRE = regexp.MustCompile(`(?m)^(\d+)\.(\d{6}) .*election won.*term=(\d+)`)

// readElections returns the elections that a node has won, according to its journal.
func readElections(ctx context.Context, m *machines.Machine) (all []Election) {
	text, err := m.Exec(ctx, "journalctl --no-pager -o short-unix -u orchd | grep 'election won'")
	if err != nil {
		return nil // grep found no election
	}
	for _, found := range electionWonRE.FindAllStringSubmatch(text, -1) {
		term, _ := strconv.ParseUint(found[3], 10, 64)
		at, _ := strconv.ParseInt(found[1]+found[2], 10, 64)
		all = append(all, Election{term, m.Instance, at})
	}
	return all
}

// latestLedgerVersion returns the ledger's latest version on a machine.
func latestLedgerVersion(ctx context.Context, m *machines.Machine) (v LedgerVersion, err error) {
	out, err := m.Exec(ctx, "orchctl history "+ledgerName+" -o json")
	if err != nil {
		return v, err
	}
	var all []LedgerVersion
	if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) == 0 {
		return v, errors.Join(err, fmt.Errorf("unexpected history of %s: %.200s", ledgerName, out))
	}
	return all[0], nil
}
