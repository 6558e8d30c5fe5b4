package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/testcluster"
)

// operation is what a user does in one step: a command, perhaps a second that undoes it, and the
// check of what each claims.
type operation struct {
	weight int
	run    func(action)
}

var operations = map[string]operation{
	"apply":            {4, func(a action) { a.apply(goodImage, false) }},
	"apply-crashing":   {2, func(a action) { a.apply(crashingImage, false) }},
	"apply-migration":  {3, func(a action) { a.apply(goodImage, true) }},
	"rollback":         {3, action.rollback},
	"restart":          {2, action.restart},
	"scale":            {2, action.scale},
	"stop":             {3, func(a action) { a.stop(); a.next().start() }},
	"remove":           {3, func(a action) { a.remove(); a.next().apply(goodImage, false) }},
	"move":             {6, action.move},
	"backup":           {4, func(a action) { a.backup() }},
	"restore":          {4, action.restore},
	"drain":            {4, func(a action) { a.drain("drain"); a.sleep(10 * time.Second); a.next().drain("undrain") }},
	"transfer":         {3, action.transfer},
	"snapshot-save":    {1, action.saveSnapshot},
	"snapshot-restore": {2, action.restoreSnapshot},
	"job":              {4, action.runJob},
	"preview":          {2, func(a action) { a.previewUp(); a.next().previewRemove() }},
	"reboot":           {1, action.reboot},
	"leave":            {1, action.leave}, // repair joins it again
	"rollback-project": {2, action.rollBackProject},
	"rollback-data":    {4, action.rollBackData},
	"apply-atomic":     {1, action.applyAtomic},
	"apply-checkpoint": {1, func(a action) { a.applyWithCheckpoint() }},
	"rehearse":         {1, func(a action) { a.rehearse("rehearse") }},
	"rehearse-first":   {1, func(a action) { a.rehearse("rehearse-first") }},
	"promote":          {1, action.promote},
	"run":              {2, action.runRevision},
	"env":              {2, func(a action) { a.setMark(a.newVersion()); a.next().setMark("") }},
	"project-set":      {1, func(a action) { a.setShare(50, true); a.next().setShare(30, false) }},
	"inspect":          {2, action.inspect},
	"env-rollback":     {2, func(a action) { a.withNewMark(action.rollBackVariable) }},
	"env-cp":           {2, func(a action) { a.withNewMark(action.copyVariable) }},
	"env-kept":         {2, func(a action) { a.withNewMark(action.keepVariable) }},
	"atomic-killed":    {2, action.killAtomic},
	"backup-open":      {3, action.openBackup},
	"verify":           {3, action.verifyVolume},
	"accept":           {2, action.acceptVolume}, // see prepareAccept
}

// wait is longer than patience, so that a command that hangs does not end by itself.
const wait = " --wait 20m"

// The commands and faults that may undo a claim.
var (
	// applies may create a service, and projectRollbacks may stop or start one.
	applies = []string{"apply", "apply-atomic", "apply-checkpoint", "rehearse-first", "promote",
		"snapshot-restore", "atomic-killed", "apply-kept"}
	projectRollbacks = []string{"rollback-project", "rollback-data", "apply-atomic", "atomic-killed"}
	specChanges      = slices.Concat(applies, projectRollbacks, variableChanges,
		[]string{"rollback", "restart", "remove"})
	// The containers of a node that is out of reach keep running, although the cluster has replaced them.
	nodeFaults  = []string{"kill-orchd", "partition", "drop-inbound"}
	outages     = slices.Concat(nodeFaults, powerCuts)
	nodeChanges = []string{"drain", "undrain", "leave", "join", "reboot"}
	updates     = slices.Concat(specChanges, outages)
	relocations = slices.Concat(nodeChanges, []string{"move", "restore", "rollback-data"})
	// A stopped service takes a spec without running it.
	updatesAndStops = slices.Concat(updates, []string{"stop"})
)

// next returns the action for the second command of a step, after a pause. It gets no Ctrl-C.
func (a action) next() action {
	a.sleep(a.delay % (3 * time.Second))
	a.limit = 0
	return a
}

func (a action) on(service string) action {
	a.service = service
	return a
}

func (a action) apply(image string, migrate bool) {
	version := a.newVersion()
	c := a.onService("apply", "apply --yes"+wait+" -f - <<END # version "+version+" of "+image+"\n"+a.spec(image, version, migrate)+"END")
	a.claim(c, updatesAndStops, func() error { return a.runsVersion(c, version, migrate) })
}

func (a action) rollback() {
	c := a.onService("rollback", "rollback $S"+wait)
	a.claim(c, updatesAndStops, func() error { return a.runsRevision(c, c.find(`to revision (\d+)`)) })
}

func (a action) restart() {
	c := a.onService("restart", "restart $S"+wait)
	a.claim(c, nodeFaults, func() error { return a.runsOnly(c, func(p process) bool { return p.Started.After(c.start) }) })
}

func (a action) scale() {
	a, replicas := a.on("web"), 2+a.node
	c := a.onService("scale", fmt.Sprint("scale web ", replicas))
	a.claimState(c, []string{"scale", "remove", "snapshot-restore"}, func(v api.Overview) bool { return v.Services[a.name()].Manual == replicas })
}

func (a action) stop() {
	c := a.onService("stop", "stop $S"+wait)
	undoneBy := slices.Concat(projectRollbacks, []string{"start", "remove", "snapshot-restore"})
	a.claim(c, undoneBy, func() error { return a.noneRuns(c, a.name(), func(process) bool { return true }) })
}

func (a action) start() {
	c := a.onService("start", "start $S"+wait)
	a.claim(c, nil, func() error { return a.someRan(c, a.name(), func(process) bool { return true }) })
}

func (a action) remove() {
	c := a.onService("remove", "service rm --yes $S")
	a.claimState(c, applies, func(v api.Overview) bool {
		s, exists := v.Services[a.name()]
		return !exists || s.Removing
	})
}

func (a action) move() {
	target := a.machine(a.node).Instance
	c := a.on("db").onService("move", "volume move data "+target+wait)
	a.claim(c, relocations, func() error { return a.volumeIsOn(c, target) })
}

func (a action) volumeIsOn(c *command, node string) error {
	v, err := a.volume(c.via, a.project)
	if err == nil && v.Node != node {
		return fmt.Errorf("the volume is on %s", v.Node)
	}
	return err
}

const storedBackup = `stored as backup (\w+)`

func (a action) backup() *command {
	c := a.on("db").onService("backup", "volume backup data"+wait)
	a.claim(c, nil, func() error {
		out, err := c.via.Exec(a.ctx, "orchctl -p "+a.project+" volume backups data")
		if err != nil || strings.Contains(out, "warning") {
			return errors.Join(errUnreadable, err)
		}
		if id := c.find(storedBackup); id == "" || !strings.Contains(out, id) {
			return fmt.Errorf("the backup is not listed:\n%s", out)
		}
		return nil
	})
	return c
}

// restore uses the standby copy, or with node 2 the newest backup.
func (a action) restore() {
	a, from := a.on("db"), ""
	if a.node == 2 {
		list, _ := a.machine(a.via).Exec(a.ctx, "orchctl -p "+a.project+" volume backups data")
		if id := (&command{output: list}).find(`(?m)^([0-9a-f]{8}) `); id != "" {
			from = " --from " + id
		}
	}
	c := a.onService("restore", "volume restore data --yes"+from+wait)
	a.claim(c, slices.Concat(relocations, nodeFaults), func() error {
		return errors.Join(a.volumeIsOn(c, c.find(`is ready on (\S+)`)), a.noneRuns(c, a.name(), func(p process) bool { return p.Started.Before(c.start) }))
	})
}

// drain runs the command drain or undrain.
func (a action) drain(op string) {
	node := a.machine(a.node).Instance
	c := a.orchctl(op, "", "node "+op+" "+node)
	a.claim(c, slices.Concat(nodeChanges, outages), func() error {
		v, err := a.overview(c.via)
		if err != nil {
			return err
		}
		return checkStatusAfter(op, nodeStatus(v, node))
	})
}

func checkStatusAfter(op string, status fsm.NodeStatus) error {
	if (status == fsm.NodeDraining) == (op == "drain") {
		return nil
	}
	err := fmt.Errorf("the node is %s", status)
	if status == fsm.NodeDead || status == fsm.NodeSuspect { // these hide a drain
		return outageEffect{err}
	}
	return err
}

func nodeStatus(v api.Overview, node string) fsm.NodeStatus {
	if i := slices.IndexFunc(v.Status.Nodes, func(n api.NodeInfo) bool { return n.ID == node }); i >= 0 {
		return v.Status.Nodes[i].Status
	}
	return fsm.NodeLeft
}

func (a action) transfer() {
	node := a.machine(a.node).Instance
	c := a.orchctl("transfer", "", "transfer "+node)
	undoneBy := slices.Concat(outages, []string{"transfer", "full-disk", "leave", "reboot"})
	a.claim(c, undoneBy, func() error {
		v, err := a.overview(c.via)
		if err == nil && v.Status.Leader != node {
			return outageEffect{fmt.Errorf("the leader is %q", v.Status.Leader)}
		}
		return err
	})
}

func (a action) saveSnapshot() {
	file := fmt.Sprintf("/var/tmp/%d.snap", time.Now().UnixNano())
	c := a.orchctl("snapshot-save", "", "snapshot save "+file)
	a.claim(c, nil, func() error { // the machine may be off for a while, but the file must outlive that
		return a.poll(func() error { _, err := c.via.Exec(a.ctx, "orchctl snapshot inspect "+file); return err })
	})
}

func (a action) restoreSnapshot() {
	c := a.orchctl("snapshot-restore", "", "snapshot restore --yes $(ls /var/tmp/*.snap | tail -n 1)")
	a.claimState(c, []string{"remove"}, func(v api.Overview) bool {
		for line := range strings.Lines(c.output) {
			if fields := strings.Fields(line); len(fields) >= 3 && strings.HasPrefix(fields[len(fields)-1], "soak:") {
				if s, exists := v.Services[fields[0]]; !exists || s.Removing {
					return false
				}
			}
		}
		return true
	})
}

func (a action) runJob() {
	c := a.on("db").onService("job", "job run db/report -o json"+wait)
	a.claim(c, nil, func() error {
		id := c.find(`"id": ?(\d+)`)
		if !a.ranBy(c.end, func(p process) bool {
			return p.Role == "job" && fmt.Sprint(p.Run) == id && p.finished && p.Started.After(c.start)
		}) {
			return fmt.Errorf("run %s has not both started and finished meanwhile", id)
		}
		return nil
	})
}

func (a action) previewUp() {
	version, preview := a.newVersion(), a.project+"-pr"
	file := a.on("db").spec(goodImage, version, false) + "---\n" + a.on("web").spec(goodImage, version, false)
	c := a.orchctl("preview-up", preview, "-p "+a.project+" preview up pr --web web --with-data"+wait+" -f - <<END\n"+file+"END")
	a.claim(c, []string{"preview-up"}, func() error {
		isNew := func(p process) bool { return p.Version == version }
		return errors.Join(a.someRan(c, preview+"-db", isNew), a.someRan(c, preview+"-web", isNew))
	})
}

func (a action) previewRemove() {
	preview := a.project + "-pr"
	c := a.orchctl("preview-rm", preview, "-p "+a.project+" preview rm pr --yes"+wait)
	a.claim(c, slices.Concat(nodeFaults, []string{"preview-up"}), func() error {
		all := func(process) bool { return true }
		return errors.Join(a.noneRuns(c, preview+"-db", all), a.noneRuns(c, preview+"-web", all))
	})
}

func (a action) reboot() {
	m := a.machine(a.node)
	c := a.orchctl("reboot", "", "node reboot --yes --traffic-delay 1s "+m.Instance)
	a.claim(c, []string{"reboot"}, func() error { // a second command only watches the first
		out, err := testcluster.Docker(a.ctx, "inspect", "-f", "{{.State.StartedAt}}", m.Name)
		if booted, _ := time.Parse(time.RFC3339Nano, out); err == nil && booted.Before(c.start) {
			return fmt.Errorf("the machine has been up since %s", clock(booted))
		}
		return err
	})
}

func (a action) leave() {
	a.via = a.node
	c := a.orchctl("leave", "", "leave")
	a.claimState(c, slices.Concat(nodeFaults, []string{"join"}), func(v api.Overview) bool { return nodeStatus(v, c.via.Instance) != fsm.NodeAlive })
}
