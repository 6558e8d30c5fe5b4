package control

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
)

// A history has one step on each line: a verb, one word for each of its arguments, and any of its options.
// 'wait 3s 17' lets the cluster run, with the delays and losses that the seed 17 gives. 'until freezemove 17'
// does so until that command is committed, which lets the next step meet that phase. 'hold freezemove 17' ends
// when it has been proposed, and delays it, so that the next step makes it stale.

// stepKind is one verb.
type stepKind struct {
	verb      string
	weight    int
	arguments [][]string // the choices for each
	options   []string
	fault     bool
	run       func(m *clusterModel, args []string)
}

var (
	nodeNames       = []string{"n1", "n2", "n3"}
	nodeArgument    = []string{"n1", "n2", "n3", "leader", "owner", "owner", "target"}
	serviceArgument = []string{"web", "db", "worker", "files", "etcd", "setup"}
	volumeArgument  = []string{"db", "files", "wal", "etcd.1", "etcd.3"}
	previewArgument = []string{"a", "b", "c"}

	specOptions = []string{"crash", "unhealthy", "migrate", "bad-migration", "job", "ready", "stop-first", "large", "after-db", "after-setup",
		"single", "two-volumes", "no-backup", "keep-one", "frequent", "quiesce-stop", "verify", "if-lost"}
)

func stepKinds() []stepKind {
	type model = clusterModel
	service, volume, node, preview := [][]string{serviceArgument}, [][]string{volumeArgument}, [][]string{nodeArgument}, [][]string{previewArgument}
	return []stepKind{
		{"apply", 16, service, specOptions, false, (*model).apply},
		{"rollback", 3, service, []string{"previous"}, false, onService((*model).rollBack)},
		{"restart", 2, service, nil, false, onService((*model).restart)},
		{"scale", 3, [][]string{serviceArgument, {"0", "2", "3", "4"}}, nil, false, onService((*model).scale)},
		{"load", 2, service, nil, false, onService((*model).serveRequests)},
		{"stop", 3, service, nil, false, serviceRequest(func(name, _ string) fsm.Command { return fsm.StopService{Service: name, Stopped: true} })},
		{"start", 4, service, nil, false, serviceRequest(func(name, _ string) fsm.Command { return fsm.StopService{Service: name} })},
		{"remove", 2, service, nil, false, serviceRequest(func(name, _ string) fsm.Command { return fsm.RemoveService{Name: name} })},
		{"run-job", 2, service, nil, false, serviceRequest(func(name, id string) fsm.Command { return fsm.RequestJob{Service: name, Job: "report", ID: id} })},

		{"move", 6, [][]string{volumeArgument, nodeArgument}, nil, false, onVolume(func(m *model, r fsm.VolumeRecord, args []string) { m.move(r, args, false) })},
		{"abandon", 1, [][]string{volumeArgument, nodeArgument}, nil, true, onVolume(func(m *model, r fsm.VolumeRecord, args []string) { m.move(r, args, true) })},
		{"backup", 4, volume, nil, false, onVolume(func(m *model, r fsm.VolumeRecord, _ []string) { m.request(fsm.RequestStandby{Key: r.Key}) })},
		{"restore", 4, volume, []string{"oldest-backup"}, false, onVolume((*model).restore)},
		{"cancel-restore", 1, volume, nil, false, onVolume((*model).cancelRestore)},
		{"remove-volume", 1, volume, nil, false, onVolume(func(m *model, r fsm.VolumeRecord, _ []string) { m.request(fsm.RemoveVolume{Key: r.Name()}) })},

		{"drain", 4, [][]string{nodeArgument, {"10s", "5m"}}, nil, false, onNode((*model).drain)},
		{"undrain", 4, node, nil, false, onNode(func(m *model, n *modelNode, _ []string) { m.request(fsm.DrainNode{ID: n.id}) })},
		{"leave", 1, node, nil, false, onNode((*model).leave)},
		{"remove-node", 2, node, nil, false, onNode((*model).removeNode)},
		{"reboot", 2, nil, nodeNames, false, (*model).reboot},
		{"cancel-reboot", 1, nil, nil, false, func(m *model, _ []string) { m.request(fsm.StopReboot{Reason: fsm.RebootCanceled, AwaitBoot: true}) }},
		{"rotate", 1, nil, nil, false, (*model).rotateAuthority},
		{"elect", 2, nil, nil, false, (*model).forceElection},

		{"isolate", 1, nil, nil, false, (*model).isolate},
		{"intrude", 1, nil, nil, false, (*model).intrude},
		{"preview", 4, preview, []string{"with-data", "crash", "migrate", "large"}, false, (*model).previewUp},
		{"visit", 3, preview, nil, false, func(m *model, args []string) {
			m.request(fsm.UsePreview{Project: fsm.PreviewProject(modelProject, args[0]), Node: "n1"})
		}},
		{"remove-preview", 1, preview, nil, false, func(m *model, args []string) { m.request(fsm.RemovePreview{Parent: modelProject, Name: args[0]}) }},

		{"kill-daemon", 2, node, nil, true, onNode(func(_ *model, n *modelNode, _ []string) { n.killDaemon() })},
		{"power-off", 2, node, nil, true, onNode(func(_ *model, n *modelNode, _ []string) { n.powerOff() })},
		{"cut-off", 3, node, nil, true, onNode((*model).cutOff)},
		{"slow-down", 2, node, nil, true, onNode(func(_ *model, n *modelNode, _ []string) { n.slow = true })},
		{"wipe", 1, node, nil, true, onNode((*model).wipe)},
		{"recover", 6, nil, nodeNames, false, (*model).recoverNodes},
		{"crash", 2, [][]string{serviceArgument, nodeArgument}, nil, true, onContainer(func(n *modelNode, c *modelContainer) { n.crash(c, "exit code 137") })},
		{"hang", 1, [][]string{serviceArgument, nodeArgument}, nil, true, onContainer(func(_ *modelNode, c *modelContainer) { c.hung = true })},

		// Only the histories of addDeployments and addWaysBack have the verbs without a weight.
		{"deploy", 0, service, deployOptions, false, (*model).deploy},
		{"deploy-again", 0, nil, nil, false, (*model).repeatDeployment},
		{"set-env", 0, [][]string{serviceArgument, {"one", "two", "unset"}}, []string{"all", "api-key"}, false,
			(*model).setEnv},
		{"copy-env", 0, [][]string{serviceArgument, serviceArgument}, nil, false, (*model).copyEnv},
		{"rollback-env", 0, nil, nil, false, (*model).rollBackEnv},
		{"kill-client", 0, nil, nil, false, func(m *model, _ []string) { m.deployment = nil }},
		{"down", 0, nil, []string{"volumes"}, false, (*model).down},
		{"prune", 0, nil, nodeNames, false, (*model).pruneNodes},
		{"rollback-project", 0, nil, nil, false, (*model).rollBackProject},
		{"rollback-data", 0, [][]string{{"newest", "oldest", "repeat", "undo"}}, []string{"one-volume"}, false,
			(*model).rollBackData},
		{"block-repository", 0, node, nil, true,
			onNode(func(_ *model, n *modelNode, _ []string) { n.noRepository = true })},
		{"lose-copies", 0, node, nil, true,
			onNode(func(_ *model, n *modelNode, _ []string) { clear(n.storage.standby) })},
	}
}

// runStep does nothing if the step's service or volume does not exist, so that any step can be dropped.
func (m *clusterModel) runStep(line string) {
	words := strings.Fields(line)
	verb, args := words[0], words[1:]
	if verb == "wait" || verb == "until" || verb == "hold" {
		m.runWait(verb, args)
		return
	}
	var verbs []string
	for _, k := range allStepKinds() {
		if verbs = append(verbs, k.verb); k.verb != verb {
			continue
		}
		for i := range max(len(args), len(k.arguments)) {
			choices := append(slices.Clip(k.arguments), k.options)[min(i, len(k.arguments))]
			if i >= len(args) || !slices.Contains(slices.Concat(choices, workerWords, updateWords), args[i]) {
				m.fail(promiseValidStep, "%q: expected one of %q as word %d", line, choices, i+2)
			}
			args[i] = m.nodeInRole(args[i])
		}
		if k.fault {
			m.noteFault()
			m.countInPhase("fault")
		}
		k.run(m, args)
		return
	}
	m.fail(promiseValidStep, "%q: expected wait, until, hold or one of %q", line, verbs)
}

const promiseValidStep = "each step is valid"

func (m *clusterModel) runWait(verb string, args []string) {
	words := slices.Concat(args, []string{"0", "0"})
	d, _ := time.ParseDuration(words[0])
	noise, err := strconv.ParseUint(words[1], 10, 32)
	commands := slices.Compact(slices.Sorted(strings.FieldsSeq(strings.Join(slices.Collect(maps.Values(phasesAfter)), " "))))
	switch {
	case err != nil || len(args) > 2 || verb == "wait" && d <= 0:
		m.fail(promiseValidStep, "%s %q: expected a duration or a command, and at most a number after it, as in 'wait 3s 17'", verb, args)
	case verb == "wait":
		m.wait(d, noise)
	case !slices.Contains(slices.Concat(commands, workerWords), words[0]):
		m.fail(promiseValidStep, "%s %q: expected one of %q", verb, words[0], commands)
	default:
		m.holds = verb == "hold"
		m.waitFor(words[0], awaitLimit(words[0]), noise)
	}
}

// awaitLimit is how long a step waits for a command that may never come.
func awaitLimit(command string) time.Duration {
	if slices.Contains([]string{"beginrestore", "finishrestore", "sleeppreview", "rollback"}, command) {
		return 80 * time.Second
	}
	return 15 * time.Second
}

// nodeInRole replaces the word for a role with the node that has it now. The owner and the target are those
// of a transfer in progress, or else of the first volume and its standby copy.
func (m *clusterModel) nodeInRole(word string) string {
	var owner, target string
	for _, r := range slices.Backward(m.s.Volumes) {
		b, _ := m.s.BackupRecord(r.Key)
		owner, target = r.Node, b.Standby.Node
	}
	for _, r := range m.s.Volumes {
		b, _ := m.s.BackupRecord(r.Key)
		restore, _ := m.s.RestoreOf(r.Key)
		if to := cmp.Or(r.Move.To, restore.Node, b.Run.To); to != "" {
			owner, target = r.Node, to
		}
	}
	switch {
	case word == "owner":
		return cmp.Or(owner, "n1")
	case word == "target":
		return cmp.Or(target, "n2")
	case word == "leader" && m.leader != nil:
		return m.leader.node.id
	case word == "leader":
		return "n3"
	}
	return word
}

func onService(run func(*clusterModel, fsm.Service, []string)) func(*clusterModel, []string) {
	return func(m *clusterModel, args []string) {
		if sv, ok := m.s.Service(clusterName(modelProject, args[0])); ok {
			run(m, sv, args[1:])
		}
	}
}

func serviceRequest(command func(name, uniqueID string) fsm.Command) func(*clusterModel, []string) {
	return onService(func(m *clusterModel, sv fsm.Service, _ []string) { m.request(command(sv.Name, m.unique("request"))) })
}

func onVolume(run func(*clusterModel, fsm.VolumeRecord, []string)) func(*clusterModel, []string) {
	return func(m *clusterModel, args []string) {
		if r, ok := m.s.Volume(clusterName(modelProject, args[0])); ok {
			run(m, r, args[1:])
		}
	}
}

func onNode(run func(*clusterModel, *modelNode, []string)) func(*clusterModel, []string) {
	return func(m *clusterModel, args []string) { run(m, m.node(args[0]), args[1:]) }
}

func onContainer(run func(*modelNode, *modelContainer)) func(*clusterModel, []string) {
	return func(m *clusterModel, args []string) {
		n := m.node(args[1])
		for _, c := range n.containers {
			if c.spec.Name == clusterName(modelProject, args[0]) {
				run(n, c)
			}
		}
	}
}

func (m *clusterModel) cancelRestore(r fsm.VolumeRecord, _ []string) {
	if restore, active := m.s.RestoreOf(r.Key); active {
		m.request(fsm.AbortRestore{ID: restore.ID, Reason: "canceled"})
	}
}

func (m *clusterModel) drain(n *modelNode, args []string) {
	deadline, _ := time.ParseDuration(args[0]) // one of the choices
	m.refreshImages()
	m.request(fsm.DrainNode{ID: n.id, Deadline: m.now + deadline.Milliseconds()})
}

func (m *clusterModel) forceElection([]string) {
	if m.leader != nil {
		m.endTerm()
	}
}

func (m *clusterModel) cutOff(n *modelNode, _ []string) {
	if n.running && !n.cutOff {
		n.changedAt = m.now
	}
	n.cutOff = true
}

// wipe switches a machine off, and erases its volumes, copies, images and containers.
func (m *clusterModel) wipe(n *modelNode, _ []string) {
	n.powerOff()
	n.containers, n.storage = nil, newModelStorage()
	clear(n.images.pins)
	n.prune()
	for _, r := range m.s.Volumes {
		if r.Node == n.id && r.State == fsm.VolumeNew { // the cluster has not learned of the first write
			delete(m.data.expected, r.Key)
		}
	}
}

// recoverNodes recovers the named nodes, or all.
func (m *clusterModel) recoverNodes(names []string) {
	for _, n := range m.nodes {
		if len(names) == 0 || slices.Contains(names, n.id) {
			m.recoverNode(n)
		}
	}
}

// recoverNode ends a node's faults. One that is no longer a member joins again.
func (m *clusterModel) recoverNode(n *modelNode) {
	if n.cutOff {
		n.changedAt = m.now
	}
	n.cutOff, n.slow, n.noRepository = false, false, false
	if record, member := m.s.Node(n.id); !member || record.Status == fsm.NodeLeft {
		n.killDaemon()
		if m.leader != nil {
			m.commit(userSource, fsm.PutNode{Node: n.record()})
		}
	}
	n.start()
}
