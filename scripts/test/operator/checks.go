package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/scripts/test/operator/report"
)

// The checks, named after what they count.
const (
	checkWriters   = "changes of writer"
	checkRows      = "acknowledged rows"
	checkJobs      = "runs of jobs"
	checkNames     = "calls of another project by name"
	checkAddresses = "calls of another project by address"
	checkOwnCalls  = "calls within a project" // shows that the probe can connect at all
	checkExitCodes = "claims of exit code 0"
	checkEnds      = "commands that ended"
	checkSettles   = "rounds that settled"
)

var allChecks = []string{checkWriters, checkRows, checkJobs, checkNames, checkAddresses, checkOwnCalls, checkExitCodes, checkEnds, checkSettles}

// process is known to have been alive from Started until seen.
type process struct {
	report.Process
	seen      time.Time
	finished  bool
	addresses []string
}

func (p process) serves(service string) bool {
	return p.Service == service && slices.Contains(services, p.Role)
}

func (p process) String() string {
	return fmt.Sprintf("%s %s of %s (version %s, on %s, %s to %s)", p.Role, p.ID, p.Service, p.Version, p.Node, clock(p.Started), clock(p.seen))
}

func clock(t time.Time) string { return t.UTC().Format("15:04:05.000") }

// row is an acknowledged write.
type row struct {
	number int64
	synced time.Time
	writer report.Process
}

// restore is what a command has announced: the rows that were synced from copied on may be lost,
// if their writer started before the restore had ended.
type restore struct {
	copied, ended time.Time
	// cutOff are the nodes that may not have heard of it. An old owner among them may go on writing.
	cutOff []string
}

// rejoinTime is how long a node may still count as dead after its fault has ended.
const rejoinTime = 30 * time.Second

// announcedRestores returns the restores of a project in a round that was over at the given time.
func announcedRestores(commands []*command, project string, over time.Time) (all []restore) {
	for _, c := range commands {
		copied, err := time.Parse(time.DateTime, c.find(`This restores volume .* old \((.*)\)`))
		if err != nil || c.object != project+"-db" || strings.Contains(c.output, "no data were replaced") || strings.Contains(c.output, "nothing was done") {
			continue
		}
		r := restore{copied: copied, ended: over}
		if c.code == 0 {
			r.ended = c.end
		}
		for _, f := range commands {
			if slices.Contains(nodeFaults, f.op) && f.start.Before(r.ended) && f.end.Add(rejoinTime).After(c.start) {
				r.cutOff = append(r.cutOff, f.via.Instance)
			}
		}
		all = append(all, r)
	}
	return all
}

// requestedDataRollbacks returns what the rollbacks with data that the commands have asked for may set aside: the rows
// from the checkpoint on, if their writer started before the present was saved. history has the newest first.
func requestedDataRollbacks(commands []*command, project string, history []api.DeploymentInfo) (all []restore) {
	for _, d := range history {
		requested := slices.ContainsFunc(commands, func(c *command) bool {
			return c.object == project && strings.Contains(c.line, fmt.Sprint(withData, d.To, " "))
		})
		if !requested || len(d.Volumes) == 0 || d.Checkpoint == nil || d.Reason != "" { // a reason: it was given up
			continue
		}
		for _, source := range slices.Backward(history) {
			if source.Number > d.To && source.Checkpoint != nil {
				all = append(all, restore{copied: source.Checkpoint.At, ended: d.Checkpoint.At})
				break
			}
		}
	}
	return all
}

func (r row) mayBeDropped(restores []restore) bool {
	return slices.ContainsFunc(restores, func(x restore) bool {
		return !r.synced.Before(x.copied) && r.writer.Started.Before(x.ended)
	})
}

// findLostRows returns the rows that the file has, and the missing ones that no restore has announced.
func findLostRows(acknowledged []row, file string, restores []restore) (kept, lost []row) {
	present := map[string]bool{}
	for text := range strings.SplitSeq(file, "<") {
		present[text] = true
	}
	for _, r := range acknowledged {
		if present[fmt.Sprint(r.number, ">")] {
			kept = append(kept, r)
		} else if !r.mayBeDropped(restores) {
			lost = append(lost, r)
		}
	}
	return kept, lost
}

// findOverlaps compares each database process that has started since a time with those before it.
// processes belong to one project, and are sorted by their start.
func findOverlaps(processes []process, since time.Time, restores []restore) (compared int, violations []string) {
	processes = slices.DeleteFunc(slices.Clone(processes), func(p process) bool { return p.Role != "db" })
	for i, p := range processes {
		if i == 0 || p.Started.Before(since) {
			continue
		}
		compared++
		for _, old := range processes[:i] {
			excused := old.Node != p.Node && slices.ContainsFunc(restores, func(r restore) bool { return slices.Contains(r.cutOff, old.Node) && old.Started.Before(r.ended) })
			if old.seen.After(p.Started) && !excused {
				violations = append(violations, fmt.Sprintf("%s started beside %s", p, old))
			}
		}
	}
	return compared, violations
}

// findRepeatedRuns checks the runs of a job that have started since a time.
func findRepeatedRuns(processes []process, since time.Time) (runs int, violations []string) {
	first := map[uint64]process{}
	for _, p := range processes {
		if p.Role != "job" {
			continue
		}
		old, repeated := first[p.Run]
		first[p.Run] = p
		if p.Started.Before(since) {
			continue
		}
		if runs++; repeated {
			violations = append(violations, fmt.Sprintf("run %d started twice: %s and %s", p.Run, old, p))
		}
	}
	return runs, violations
}
