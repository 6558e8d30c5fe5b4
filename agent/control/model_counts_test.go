package control

import (
	"fmt"
	"testing"
	"time"

	"orch/fsm"
)

const promiseNoFalseAlarm = "only a volume that went back in time is reported as such"

// modelCountInterval (ms) is shorter than a node's, so that counts meet the other steps of a history.
const modelCountInterval = 120_000

// modelCount is the count in the marker of a directory. It is 0 in any other epoch.
type modelCount struct {
	epoch, number uint64
	wentBack      bool // a test has put an older copy in place
}

// countSchedule is the daemon's memory of its last count.
type countSchedule struct {
	daemon uint64 // modelNode.epoch
	at     int64
}

// markerCount returns false unless the node has the directory of the record's epoch.
func (n *modelNode) markerCount(r fsm.VolumeRecord) (number uint64, ok bool) {
	directory := n.storage.directories[r.Key]
	if r.Node != n.id || directory == nil || n.storage.markers[r.Key] != r.Epoch {
		return 0, false
	}
	if directory.count.epoch != r.Epoch {
		return 0, true
	}
	return directory.count.number, true
}

func (n *modelNode) outdatedCount(r fsm.VolumeRecord) *fsm.VolumeCount {
	if number, ok := n.markerCount(r); ok && number < r.Count.Number {
		return &fsm.VolumeCount{Number: number}
	}
	return nil
}

func (n *modelNode) countIfDue() {
	if last := n.storage.counted; last.daemon != n.epoch || n.m.now-last.at >= modelCountInterval {
		n.raiseCounts()
	}
}

// raiseCounts is volumes.Store.RaiseCounts, after the node has caught up with a leader.
func (n *modelNode) raiseCounts() {
	if !n.hasLeader() {
		return
	}
	c := fsm.CountVolumes{Node: n.id, At: n.m.now}
	for _, r := range n.m.s.Volumes {
		if number, ok := n.markerCount(r); ok && r.CountedBy(n.id) && number >= r.Count.Number {
			n.storage.directories[r.Key].count = modelCount{epoch: r.Epoch, number: number + 1}
			c.Volumes = append(c.Volumes, fsm.CountedVolume{Key: r.Key, Epoch: r.Epoch, Number: number + 1})
		}
	}
	if len(c.Volumes) > 0 {
		n.storage.counted = countSchedule{n.epoch, n.m.now}
		n.m.propose(n.id, c)
	}
}

func (m *clusterModel) checkNoFalseAlarm(before *fsm.State) {
	for _, r := range m.s.Volumes {
		if r.Count.Number == 0 {
			continue
		}
		m.stats.checks[promiseNoFalseAlarm]++
		n := m.node(r.Node)
		if directory := n.storage.directories[r.Key]; directory != nil && directory.count.wentBack {
			continue
		}
		if old, _ := before.Volume(r.Key); n.outdatedCount(r) != nil || r.Outdated && !old.Outdated {
			m.fail(promiseNoFalseAlarm, "%s %s", r.Key, r.OutdatedReason())
		}
	}
}

// bootWith restarts a machine with another directory for a volume.
func (n *modelNode) bootWith(key string, directory modelDirectory) {
	n.powerOff()
	n.storage.directories[key], n.storage.reportedAt = &directory, 0
	n.start()
}

// The model's promises fail this test if a container or a standby copy gets the older data.
func TestModelWaitsForTheUserAfterAVolumeWentBack(t *testing.T) {
	for _, c := range []struct{ apply, volume, wayOut string }{
		{"db if-lost frequent", "db", "return"},
		{"db if-lost job", "db", "restore"},
		{"db two-volumes quiesce-stop", "db", "accept"},
		{"etcd if-lost", "etcd.1", "return"},
		{"etcd", "etcd.1", "accept"},
	} {
		for noise := range uint64(3) {
			t.Run(fmt.Sprint(c.apply, " ", c.wayOut, " ", noise), func(t *testing.T) {
				m := newClusterModel(newModelStats())
				defer func() {
					if broken := recover(); broken != nil {
						t.Fatalf("%v\n%s", broken, m.describe(40))
					}
				}()
				m.runStep("apply " + c.apply)
				m.wait(time.Minute, 0)
				m.goBackInTime(c.volume, c.wayOut, noise)
			})
		}
	}
}

func (m *clusterModel) goBackInTime(volume, wayOut string, noise uint64) {
	key := clusterName(modelProject, volume)
	first, _ := m.s.Volume(key)
	n := m.node(first.Node)
	older := *n.storage.directories[key]
	older.count.wentBack = true
	m.wait(3*time.Minute, 0)
	newer := *n.storage.directories[key]
	m.noteFault()
	n.bootWith(key, older)
	m.wait(3*time.Minute, noise)
	n.powerOff() // for longer than an automatic restore waits
	m.wait(3*time.Minute, noise)
	n.start()
	m.wait(30*time.Second, 0)
	if r, _ := m.s.Volume(key); !r.Outdated || r.Epoch != first.Epoch {
		m.fail(promiseData, "%s = %+v, want it outdated at epoch %d", key, r, first.Epoch)
	}
	switch wayOut {
	case "return":
		n.bootWith(key, newer)
	case "restore":
		m.runStep("restore " + volume)
	case "accept":
		m.request(fsm.AcceptVolume{Key: key, Epoch: first.Epoch})
	}
	if m.waitUntilQuiet(); !m.checkSettled() {
		m.fail(promiseHealthy, "%s does not help", wayOut)
	}
}
