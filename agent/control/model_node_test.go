package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Times of nodes and containers in the model, in ms.
const (
	startupTime      = 300 // until a container listens
	shutdownTime     = 300 // from the stop signal to the exit
	commandTime      = 2000
	bootTime         = 20_000
	slowPassInterval = 4000
	maxViewLag       = 2000
	orphanDelay      = 10_000 // runner.DefaultStopOrphansAfter
	aloneAfter       = 5000
)

// modelNode is a machine, and the daemon on it. The daemon follows the rules of agent/runner.
type modelNode struct {
	m  *clusterModel
	id string

	powered, running bool // the machine and its daemon
	cutOff, slow     bool
	noRepository     bool  // its uploads and downloads fail
	changedAt        int64 // when it became reachable or unreachable
	bootID           string
	bootsAt          int64 // the end of a reboot

	containers []*modelContainer
	images     modelImages
	storage    modelStorage

	// The daemon's memory.
	epoch, sequence uint64 // see fsm.TakeTurns
	view            *fsm.State
	routed          *fsm.State // the view of the requests that are still in flight
	caughtUp        bool
	contactAt       int64 // with a leader
	nextPass        int64
	nextWindow      int64         // see reportResponses
	out             []fsm.Command // what this pass proposes
}

// modelContainer is the container of a row, a before command or a job.
type modelContainer struct {
	spec    appspec.Spec
	row     fsm.Container // zero for a command
	command string        // identifies the attempt or the run
	job     string
	run     uint64
	mounts  []modelMount
	seen    uint64 // the index of its node's view at its start

	startedAt, exitsAt, orphanSince int64     // exitsAt is 0 while it keeps running
	exited, stopped, hung           bool      // stopped means by a signal
	broken                          bool      // it fails its health check, and only a restart cures that
	affliction                      condition // empty if it has none
	failure                         string
}

func (c *modelContainer) String() string {
	return fmt.Sprintf("%s/%s", c.spec.Name, cmp.Or(c.command, fmt.Sprint(c.row.Number)))
}

func (c *modelContainer) keys() (keys []string) {
	for _, mount := range c.mounts {
		keys = append(keys, mount.key)
	}
	return keys
}

func newModelNode(m *clusterModel, id string) *modelNode {
	n := &modelNode{m: m, id: id, images: newModelImages(), storage: newModelStorage()}
	n.start()
	return n
}

func (n *modelNode) record() fsm.Node {
	return fsm.Node{ID: n.id, Addr: n.id, APIAddr: n.id + ":7480", RaftAddr: n.id + ":7481"}
}

func (n *modelNode) reaches(other *modelNode) bool {
	return n.running && other.running && (n == other || !n.cutOff && !other.cutOff)
}

func (n *modelNode) hasLeader() bool { return n.m.leader != nil && n.reaches(n.m.leader.node) }

// start starts the machine and the daemon, unless they run.
func (n *modelNode) start() {
	if !n.powered {
		n.powered, n.bootID, n.bootsAt = true, n.m.unique("boot"), 0
	}
	if !n.running {
		n.running, n.caughtUp, n.routed, n.changedAt = true, false, nil, n.m.now
		n.epoch++
		clear(n.images.unnoticed)
		n.images.idleAt = 0
	}
}

func (n *modelNode) killDaemon() {
	if n.running && !n.cutOff {
		n.changedAt = n.m.now
	}
	n.running = false
	n.storage.forgetTransfers()
}

func (n *modelNode) powerOff() {
	n.killDaemon()
	n.powered, n.bootsAt = false, 0
	clear(n.storage.leases)
	for _, c := range n.containers {
		n.kill(c, "exit code 255")
	}
}

func (n *modelNode) kill(c *modelContainer, reason string) {
	if !c.exited {
		c.exited, c.failure, n.m.busy = true, reason, true
	}
}

// stop sends the stop signal, and reports whether the container has exited.
func (n *modelNode) stop(c *modelContainer) bool {
	if !c.exited && !c.stopped {
		c.stopped, c.exitsAt, c.failure = true, n.m.now+shutdownTime, "stopped as requested"
		hasLongJob := time.Duration(c.spec.Grace) == longJobTime
		if c.hung || hasLongJob || n.m.draw(8, c.spec.Name, "ignores the signal") == 7 {
			c.exitsAt = n.m.now + time.Duration(c.spec.Grace).Milliseconds()
		}
	}
	n.m.busy = n.m.busy || !c.exited
	return c.exited
}

// runMachine is what happens with or without the daemon: the containers and the watchdog run.
func (n *modelNode) runMachine() {
	if n.bootsAt != 0 && n.m.now >= n.bootsAt {
		n.start()
	}
	n.enforceLeases()
	for _, c := range n.containers {
		switch {
		case c.exited || n.isFrozen(c.keys()):
		case c.exitsAt != 0 && n.m.now >= c.exitsAt:
			n.crash(c, c.failure)
			n.m.noteExit(c)
		default:
			n.m.busy = n.m.busy || c.exitsAt != 0 && c.exitsAt-n.m.now < shutdownTime
			n.m.write(n, c)
		}
	}
}

// pass is one pass of all the daemon's loops.
func (n *modelNode) pass() {
	m := n.m
	if !n.running || n.slow && m.now < n.nextPass {
		return
	}
	m.stats.steps++
	n.nextPass = m.now + slowPassInterval
	first := !n.caughtUp
	if n.updateView(); !n.caughtUp {
		return
	}
	self, member := n.view.Node(n.id)
	switch r := n.view.Reboot; {
	case !member || self.Status == fsm.NodeLeft:
		n.powerOff()
		return
	case r.Phase == fsm.RebootBooting && r.Node() == n.id && r.BootID == n.bootID:
		n.raiseCounts()
		n.powerOff()
		n.bootsAt, m.promises.bootedAt[n.id] = m.now+bootTime, m.now
		return
	case self.MemoryMiB == 0:
		n.report(fsm.ReportMemory{Node: n.id, MemoryMiB: 4096})
	}
	n.imagesPass()
	n.pinImages()
	n.storagePass()
	n.runCommands()
	n.removeOrphans(first)
	for _, row := range n.view.RowsOn(n.id) {
		n.reconcileRow(row)
		n.reportListening(row)
	}
	n.reportResponses()
	for _, c := range n.out {
		if n.hasLeader() {
			m.propose(n.id, c)
		}
	}
	n.out = n.out[:0]
}

func (n *modelNode) report(c fsm.Command) { n.out = append(n.out, c) }

// updateView follows the log with a lag. A new daemon catches up before it changes anything.
func (n *modelNode) updateView() {
	m := n.m
	if n.routed = n.view; !n.hasLeader() {
		return
	}
	next := m.s
	switch {
	case !n.caughtUp || n == m.leader.node:
	case n.slow:
		next = m.stateAt(m.now - slowPassInterval)
	case m.draw(3, n.id, "lags") == 2:
		next = m.stateAt(m.now - int64(m.draw(maxViewLag, n.id, "lag")))
	}
	if n.caughtUp, n.contactAt = true, m.now; next.Applied > n.view.Applied {
		n.view, m.busy = next, true
	}
}

// requestsInFlight returns a request to each row that was in rotation before the last pass.
func (n *modelNode) requestsInFlight() (loads []Load) {
	if n.routed == nil {
		return nil
	}
	for _, row := range n.routed.Containers {
		if n.routed.InRotation(row) {
			loads = append(loads, Load{Service: row.Service, Number: row.Number, Generation: row.Generation, InFlight: 1})
		}
	}
	return loads
}

func (n *modelNode) containerOf(row fsm.Container) *modelContainer {
	for _, c := range n.containers {
		if c.row.Created == row.Created && c.row.Generation == row.Generation {
			return c
		}
	}
	return nil
}

func (n *modelNode) remove(c *modelContainer) {
	n.containers = slices.DeleteFunc(slices.Clone(n.containers), func(other *modelContainer) bool { return other == c })
}

// removeOrphans kills the earlier generations of this node's rows, and stops the containers without a row.
func (n *modelNode) removeOrphans(atOnce bool) {
	for _, c := range n.containers {
		row, _ := n.view.Container(c.row.Service, c.row.Number)
		switch {
		case c.command != "" || row.Node == n.id && n.containerOf(row) == c:
		case c.exited || row.Node == n.id || slices.ContainsFunc(n.view.RowsOn(n.id), func(o fsm.Container) bool { return o.Port == c.row.Port }):
			n.remove(c)
		case c.orphanSince == 0 && !atOnce:
			c.orphanSince = n.m.now
		case n.m.now >= c.orphanSince+orphanDelay:
			n.stop(c)
		}
	}
}

func (n *modelNode) reconcileRow(row fsm.Container) {
	c := n.containerOf(row)
	observe := func(phase fsm.Phase, reason string) {
		if row.Observed != phase {
			n.report(fsm.Observe{Node: n.id, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created,
				Phase: phase, Reason: reason, Completed: c != nil && c.exited && c.failure == "",
				Failed: phase == fsm.Stopped && n.m.hasCrashed(row)})
		}
	}
	gone := (c == nil || c.exited) && !n.m.hasCrashed(row) // only the state can count a retry
	switch alone := n.m.now-n.contactAt >= aloneAfter; {
	case row.Desired == fsm.Stopped:
		if c == nil || n.stop(c) {
			observe(fsm.Stopped, "stopped as requested")
		}
	case row.Observed == fsm.Stopped:
		if c != nil {
			n.kill(c, "killed")
		}
	case gone && alone && row.Desired == fsm.Running && row.Observed == fsm.Running && !specOf(n.view, row).RunOnce:
		n.startRow(row)
	case c != nil && c.exited:
		observe(fsm.Stopped, c.failure)
	case c != nil:
		observe(fsm.Running, "")
	case row.Observed == fsm.Running:
		observe(fsm.Stopped, "removed externally")
	case row.Desired == fsm.Draining:
		observe(fsm.Stopped, "drained before it was started")
	default:
		n.startRow(row)
	}
}

// startRow waits for the containers that have no row, or whose before command is being stopped, because
// they may still write to a volume.
func (n *modelNode) startRow(row fsm.Container) {
	sv, _ := n.view.Service(row.Service)
	if _, exclusive := n.view.RequiredVolume(sv.Spec); exclusive && slices.ContainsFunc(n.containers, func(o *modelContainer) bool {
		return !o.exited && (o.command == "" && (o.orphanSince != 0 || o.stopped && n.isOrphan(o)) || o.command != "" && o.job == "" && o.stopped)
	}) {
		return
	}
	old, c := n.containerOf(row), &modelContainer{spec: sv.SpecOf(row), row: row}
	if n.startContainer(c, row.Number) && old != nil {
		n.remove(old)
	}
}

func (n *modelNode) isOrphan(c *modelContainer) bool {
	row, _ := n.view.Container(c.row.Service, c.row.Number)
	return row.Node != n.id
}

// startContainer reports false if the container has to wait. One that cannot start has exited.
func (n *modelNode) startContainer(c *modelContainer, number int) bool {
	m := n.m
	if !n.images.engine[c.spec.Image] && !n.fetchImage(c.spec.Image) {
		return false
	}
	var mounts []modelMount
	err := errNoImage
	if n.images.engine[c.spec.Image] {
		mounts, err = n.mount(c.spec, number)
	}
	if err == errNotYet {
		return false
	}
	c.mounts, c.startedAt, c.seen, m.busy = mounts, m.now, n.view.Applied, true
	n.containers = append(n.containers, c)
	switch {
	case err != nil:
		n.kill(c, fsm.ReasonCannotRun+": "+err.Error())
		return true
	case c.command != "" && c.job == "" && c.spec.Before[0] == "false", c.command == "" && strings.HasPrefix(c.spec.Image, "crash"):
		c.exitsAt, c.failure = m.now+startupTime, "exit code 1"
	case c.command != "" || c.spec.RunOnce:
		c.exitsAt = m.now + commandTime
	}
	m.checkStart(n, c)
	m.write(n, c)
	return true
}

// runCommands runs the before commands and jobs of this node, and stops those that are not wanted.
func (n *modelNode) runCommands() {
	awaited := map[*modelContainer]bool{}
	for i := range n.view.Services {
		sv := &n.view.Services[i]
		if sv.Task.Node == n.id && sv.Task.Phase == fsm.Running {
			awaited[n.runBefore(*sv)] = true
		}
		for _, j := range sv.Jobs {
			if run, active := j.ActiveRun(); active && run.Node == n.id {
				awaited[n.runJob(*sv, j.Name, run)] = true
			}
		}
	}
	for _, c := range n.containers {
		if c.command != "" && !awaited[c] && n.stop(c) {
			n.remove(c)
		}
	}
}

// findCommand also reports whether an earlier run of the same command is still here.
func (n *modelNode) findCommand(service, job, command string) (found *modelContainer, hasOther bool) {
	for _, c := range n.containers {
		if c.spec.Name == service && c.command == command {
			found = c
		} else if c.spec.Name == service && c.command != "" && c.job == job {
			hasOther = true
		}
	}
	return found, hasOther
}

func (n *modelNode) runBefore(sv fsm.Service) *modelContainer {
	end := fsm.EndTask{Service: sv.Name, Build: sv.Task.Build, Attempt: sv.Task.Attempt, Node: n.id}
	command := fmt.Sprintf("before-%d-%d", end.Build, end.Attempt)
	c, hasOther := n.findCommand(sv.Name, "", command)
	switch {
	case !n.view.TaskWanted(sv):
		if c == nil || n.stop(c) {
			end.Canceled, end.Reason = true, "canceled: stopped before it finished"
			n.report(end)
		}
	case c == nil && !hasOther:
		c = &modelContainer{spec: sv.Spec, command: command}
		n.startContainer(c, 0)
	case c != nil && c.exited:
		end.Good, end.Canceled, end.Reason = c.failure == "", c.stopped, c.failure
		n.report(end)
	}
	return c
}

func (n *modelNode) runJob(sv fsm.Service, job string, run fsm.JobRun) *modelContainer {
	command, claim := fmt.Sprint(job, "-", run.ID), fmt.Sprint(n.id, "-", n.epoch)
	c, hasOther := n.findCommand(sv.Name, job, command)
	elsewhere := ownedElsewhere(n.view, n.view.VolumesOf(sv.RunRevision(run).Spec, 0), n.id) // a node prepares them before it claims
	end := func(status fsm.JobStatus, reason string) {
		n.report(fsm.EndJob{Service: sv.Name, Job: job, Run: run.ID, Node: n.id, Status: status, Reason: reason})
	}
	switch {
	case !sv.JobWanted(job) || c != nil && c.stopped:
		if c == nil || n.stop(c) {
			end(fsm.JobCanceled, "the job was removed, or its service was stopped")
		}
	case c != nil && c.exited && c.failure == "":
		end(fsm.JobSucceeded, "")
	case c != nil && c.exited:
		end(fsm.JobFailed, c.failure)
	case c != nil || hasOther:
	case run.Status == fsm.JobPending:
		if !elsewhere {
			n.report(fsm.ClaimJob{Service: sv.Name, Job: job, Run: run.ID, Node: n.id, Claim: claim})
		}
	case run.Claim != claim || elsewhere:
		end(fsm.JobLost, "its start was interrupted")
	default:
		c = &modelContainer{spec: sv.RunRevision(run).Spec, command: command, job: job, run: run.ID}
		n.startContainer(c, 0)
	}
	return c
}
