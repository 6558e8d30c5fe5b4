package autojoin

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// waitForOneCluster runs the simulation until it has converged, for at most an hour.
func waitForOneCluster(t *testing.T, sim *simulation) {
	t.Helper()
	var err error
	for range 720 {
		if err = sim.checkOneCluster(); err == nil {
			return
		}
		time.Sleep(5 * time.Second) // virtual time
	}
	t.Fatal(err)
}

func runSimulation(t *testing.T, seed uint64, maxDelay time.Duration, f func(t *testing.T, sim *simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim := newSimulation(seed, maxDelay)
		defer func() {
			for id := range sim.instances {
				sim.stop(id, false)
			}
			if t.Failed() {
				t.Logf("seed %d", seed)
				for number := 1; sim.records[number] != nil; number++ {
					t.Logf("record %d: %s", number, sim.records[number])
				}
				for id, c := range sim.clusters {
					t.Logf("%s: %+v", id, *c)
				}
			}
		}()
		f(t, sim)
	})
}

// Instances start in any order and with any delay. They are stopped or partitioned at any point,
// and some are terminated and replaced. A user may deploy a service once there is a cluster.
// Afterwards, all running instances must be in one cluster, and it must be the one with the
// service.
func TestInstancesConvergeToOneCluster(t *testing.T) {
	for seed := range uint64(500) {
		maxDelay := []time.Duration{10 * time.Millisecond, time.Second, 5 * time.Second}[seed%3]
		runSimulation(t, seed, maxDelay, func(t *testing.T, sim *simulation) {
			pause := func(most time.Duration) { time.Sleep(time.Duration(sim.randomInt(int(most)))) }
			ids := []string{"a", "b", "c"}
			for _, i := range rand.New(rand.NewPCG(seed, 1)).Perm(3) {
				sim.start(ids[i])
				pause([]time.Duration{maxDelay, 10 * time.Second, 5 * time.Minute}[sim.randomInt(3)])
			}
			for k := range sim.randomInt(8) {
				i := sim.randomInt(3)
				if sim.randomInt(3) == 0 {
					sim.setPartitioned(ids[i], true)
					pause(8 * time.Minute)
					sim.setPartitioned(ids[i], false)
				}
				if sim.randomInt(4) == 0 {
					sim.deployService()
				}
				lost := sim.randomInt(3) == 0 && sim.canTerminate(ids[i])
				sim.stop(ids[i], lost)
				pause(4 * time.Minute)
				if lost {
					ids[i] = fmt.Sprintf("%s%d", ids[i][:1], k)
				}
				sim.start(ids[i])
				pause(4 * time.Minute)
			}
			waitForOneCluster(t, sim)
			sim.mu.Lock()
			defer sim.mu.Unlock()
			for id, c := range sim.clusters {
				if c.services > 0 && sim.instances[ids[0]].clusterID != id {
					t.Errorf("cluster %s had a service but did not survive", id)
				}
			}
		})
		if t.Failed() {
			return
		}
	}
}

// canTerminate reports whether an instance can be terminated without destroying the quorum of an
// established cluster, which only an operator could repair.
func (sim *simulation) canTerminate(id string) bool {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	for _, c := range sim.clusters {
		left := 0
		for _, v := range c.voters {
			if v != id && !sim.instances[v].terminated && sim.instances[v].clusterID == c.id {
				left++
			}
		}
		if (c.maxVoters >= 3 || c.services > 0) && 2*left <= len(c.voters) {
			return false
		}
	}
	return true
}

func (sim *simulation) setPartitioned(id string, partitioned bool) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.instances[id].partitioned = partitioned
}

// deployService adds a service if all instances are in one cluster.
func (sim *simulation) deployService() {
	if sim.checkOneCluster() != nil {
		return
	}
	sim.mu.Lock()
	defer sim.mu.Unlock()
	for _, m := range sim.instances {
		if m.up {
			sim.clusters[m.clusterID].services++
			return
		}
	}
}
