package main

import (
	"fmt"
	"strings"
	"time"
)

const (
	dropInbound  = "iptables -w -t raw -I PREROUTING -i eth0 -s $PEERS -j DROP"
	dropOutbound = "iptables -w -t mangle -I POSTROUTING -o eth0 -d $PEERS -j DROP"
	dropNothing  = "iptables -w -t raw -D PREROUTING -i eth0 -s $PEERS -j DROP; iptables -w -t mangle -D POSTROUTING -o eth0 -d $PEERS -j DROP; true"
	signalMain   = "systemctl kill --kill-whom=main --signal "
)

// fillDisks fills a machine's own disks with deleted files, so that it can boot after a power cut. Without its
// preallocated space, the Raft log notices at once.
const fillDisks = signalMain + `STOP orchd && fallocate --dig-holes /var/lib/orchd/raft.db
for disk in /mnt/*; do
	mountpoint -q $disk && exec {filler}>$disk/filler && rm $disk/filler && sync $disk || continue
	for ((size = 1 << 34; size >= 4096; size /= 2)); do
		while fallocate -o $(stat -Lc %s /dev/fd/$filler) -l $size /dev/fd/$filler 2>/dev/null; do :; done
	done
done
setsid sleep infinity &>/dev/null &
echo $! >>/run/fillers
` + signalMain + `CONT orchd; df /mnt/*`

const (
	freeDisks  = "xargs kill </run/fillers; rm -f /run/fillers"
	slowEngine = "systemd-run -q --collect -u slow-engine bash -c " +
		"'while " + signalMain + "STOP docker; do sleep 4; " + signalMain + "CONT docker; sleep 0.2; done'"
)

// faults last until the step's limit.
var faults = map[string]operation{
	"kill-orchd": {3, shellFault(signalMain+"KILL orchd; systemctl stop orchd", "systemctl start --no-block orchd")},
	"kill-container": {2,
		shellFault("docker ps -q --filter label=orch.service=$SERVICE | xargs -r docker kill", "true")},
	"partition":     {2, shellFault(dropInbound+" && "+dropOutbound, dropNothing)},
	"drop-inbound":  {1, shellFault(dropInbound, dropNothing)},
	"slow-engine":   {2, shellFault(slowEngine, "systemctl stop slow-engine; "+signalMain+"CONT docker")},
	"full-disk":     {2, shellFault(fillDisks, freeDisks)},
	"power-cut":     {4, func(a action) { a.cutPower(a.machine(a.node)) }},
	"power-cut-all": {2, func(a action) { a.cutPower(a.Machines...) }},
}

// shellFault is a pair of shell commands for one machine. revert may run twice, or after a reboot.
func shellFault(inject, revert string) func(action) {
	return func(a action) { a.injectFault(inject, revert) }
}

// injectFault records the fault as one command that lasts until it is reverted.
func (a action) injectFault(inject, revert string) {
	m := a.machine(a.node)
	env := fmt.Sprintf("PEERS=%s SERVICE=%s\n", strings.Join(m.Peers(), ","), a.name())
	c := &command{op: a.op, via: m, line: "(fault)", start: time.Now()}
	if a.op == "kill-container" {
		c.object = a.name()
	}
	a.begin(c)
	out, err := m.Exec(a.ctx, env+inject)
	if err != nil { // the machine may be rebooting
		c.code, out = 1, err.Error()
	}
	a.sleep(a.limit)
	if err := a.poll(func() error { _, err := m.Exec(a.ctx, env+revert); return err }); err != nil {
		a.fail("operator", "revert %s: %v", a.step, err)
	}
	a.finish(c, c.code, out)
}
