package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/scripts/test/machines"
)

// patience is how long a command or the cluster may take. Every fault ends much earlier.
const patience = 5 * time.Minute

// command is the record of one run of orchctl, or of a fault.
type command struct {
	op, line   string
	object     string // a project, or a service with its volume; empty if it may affect any
	via        *machines.Machine
	start, end time.Time
	code       int
	output     string
	// disproof says why the command's claim was false, as seen until checked.
	disproof error
	checked  time.Time
	undoneBy []string // the commands and faults that may make the claim false
	// first is set for the commands of a step whose claims rest on all that has happened since that command.
	first *command
}

// action is a step that is being carried out.
type action struct {
	*operator
	step
	owner int      // the index of the machine that had the volume
	first *command // see command.first
	// killWhen is a shell condition on which orchctl gets SIGKILL.
	killWhen string
}

// after returns the action for commands whose claims rest on all that has happened since c.
func (a action) after(c *command) action {
	a.first, c.first = c, c
	return a
}

func (a action) machine(n int) *machines.Machine { return a.Machines[(a.owner+n)%len(a.Machines)] }
func (a action) name() string                    { return a.project + "-" + a.service }

// onService runs orchctl for the step's service. $S in the arguments is its name in the file.
func (a action) onService(op, args string) *command {
	return a.orchctl(op, a.name(), "-p "+a.project+" "+strings.ReplaceAll(args, "$S", a.service))
}

const (
	runOrchctl = `exec 2>&1; is_due() { %s; }; export -f is_due
timeout --preserve-status -s INT -k 2m %f %s %s
echo exit code $?`
	// killedOrchctl is a shell that becomes orchctl, beside a child that kills it.
	killedOrchctl = `bash -c 'while kill -0 $$; do is_due && kill -KILL $$; sleep 0.2; done &>/dev/null &
exec orchctl "$@"' orchctl`
	// curlAPI is followed by a route.
	curlAPI = "curl -fsS -m 30 --unix-socket /run/orchd/orchd.sock http://orchd/v1/"
)

var exitLine = regexp.MustCompile(`(?s)^(.*)exit code (\d+)$`)

// orchctl runs a command, and sends it SIGINT at the step's limit.
func (a action) orchctl(op, object, args string) *command {
	c := &command{op: op, object: object, via: a.machine(a.via), start: time.Now(), first: a.first}
	c.line, _, _ = strings.Cut("orchctl "+args, "\n")
	limit := patience
	if a.limit > 0 {
		limit, c.line = a.limit, fmt.Sprintf("%s (Ctrl-C after %s)", c.line, a.limit)
	}
	a.begin(c)
	program := "orchctl"
	if a.killWhen != "" {
		program = killedOrchctl
	}
	out, err := c.via.Exec(a.ctx, fmt.Sprintf(runOrchctl, cmp.Or(a.killWhen, "false"), limit.Seconds(), program, args))
	found := exitLine.FindStringSubmatch(out)
	if found == nil { // the machine has rebooted, or lost its power
		a.finish(c, -1, fmt.Sprint(out, err))
		return c
	}
	code, _ := strconv.Atoi(found[2])
	a.finish(c, code, found[1])
	a.count(checkEnds, 1)
	if took := c.end.Sub(c.start); took > min(patience, limit+2*time.Minute) {
		a.fail(checkEnds, "%s was still waiting after %s:\n%s", c.line, took.Round(time.Second), c.output)
	}
	return c
}

func (o *operator) begin(c *command) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.commands = append(o.commands, c)
}

func (o *operator) finish(c *command, code int, output string) {
	o.mu.Lock()
	c.end, c.code, c.output = time.Now(), code, output
	o.mu.Unlock()
	o.record("%s, from %s on %s: exit code %d\n    %s", c.line+" ["+c.op+"]", clock(c.start), c.via.Instance, code,
		strings.ReplaceAll(strings.TrimSpace(output), "\n", "\n    "))
}

// find returns the first group of a pattern in the command's output.
func (c *command) find(pattern string) string {
	if found := regexp.MustCompile(pattern).FindStringSubmatch(c.output); found != nil {
		return found[1]
	}
	return ""
}

// get reads a route of a node's API. The request before it makes the node catch up with the leader.
func (o *operator) get(m *machines.Machine, route string, into any) error {
	out, err := m.Exec(o.ctx, curlAPI+"owners >/dev/null && "+curlAPI+route)
	if err == nil {
		err = json.Unmarshal([]byte(out), into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return nil
}

func (o *operator) overview(m *machines.Machine) (v api.Overview, err error) {
	err = o.get(m, "overview", &v)
	return v, err
}

func (o *operator) volume(m *machines.Machine, project string) (api.VolumeInfo, error) {
	var all []api.VolumeInfo
	if err := o.get(m, "volumes", &all); err != nil {
		return api.VolumeInfo{}, err
	}
	for _, v := range all {
		if v.Name == project+"-data" && v.Recorded {
			return v, nil
		}
	}
	return api.VolumeInfo{}, fmt.Errorf("project %s has no volume", project)
}
