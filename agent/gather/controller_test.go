package gather

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// settles lets a world be for an hour at the most, until it has one cluster.
func settles(t *testing.T, w *world) {
	t.Helper()
	var err error
	for range 720 {
		if err = w.one(); err == nil {
			return
		}
		time.Sleep(5 * time.Second) // of the bubble
	}
	t.Fatal(err)
}

func bubble(t *testing.T, seed uint64, slow time.Duration, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(seed, slow)
		defer func() {
			for id := range w.machines {
				w.stop(id, false)
			}
			if t.Failed() {
				t.Logf("seed %d", seed)
				for n := 1; w.notices[n] != nil; n++ {
					t.Logf("notice %d: %s", n, w.notices[n])
				}
				for id, c := range w.clusters {
					t.Logf("%s: %+v", id, *c)
				}
			}
		}()
		f(t, w)
	})
}

// TestOneClusterInTheEnd: machines start in any order and with any delay, are stopped or cut
// off in whatever they do, some for good, and are replaced; a person applies a service as soon
// as there is a cluster. Once that ends there is one cluster of all that are up, and it is the
// one that has the service.
func TestOneClusterInTheEnd(t *testing.T) {
	for seed := range uint64(500) {
		slow := []time.Duration{10 * time.Millisecond, time.Second, 5 * time.Second}[seed%3]
		bubble(t, seed, slow, func(t *testing.T, w *world) {
			pause := func(most time.Duration) { time.Sleep(time.Duration(w.draw(int(most)))) }
			ids := []string{"a", "b", "c"}
			for _, i := range rand.New(rand.NewPCG(seed, 1)).Perm(3) {
				w.start(ids[i])
				pause([]time.Duration{slow, 10 * time.Second, 5 * time.Minute}[w.draw(3)])
			}
			for k := range w.draw(8) {
				i := w.draw(3)
				if w.draw(3) == 0 {
					w.cut(ids[i], true)
					pause(8 * time.Minute)
					w.cut(ids[i], false)
				}
				if w.draw(4) == 0 {
					w.apply()
				}
				lost := w.draw(3) == 0 && w.mayLose(ids[i])
				w.stop(ids[i], lost)
				pause(4 * time.Minute)
				if lost {
					ids[i] = fmt.Sprintf("%s%d", ids[i][:1], k)
				}
				w.start(ids[i])
				pause(4 * time.Minute)
			}
			settles(t, w)
			w.mu.Lock()
			defer w.mu.Unlock()
			for id, c := range w.clusters {
				if c.services > 0 && w.machines[ids[0]].disk != id {
					t.Errorf("cluster %s had a service, and is not the one", id)
				}
			}
		})
		if t.Failed() {
			return
		}
	}
}

// mayLose says whether a machine may be lost for good without taking a cluster's majority
// along that has something to lose: nobody could mend that without a person.
func (w *world) mayLose(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clusters {
		left := 0
		for _, v := range c.voters {
			if v != id && !w.machines[v].gone && w.machines[v].disk == c.id {
				left++
			}
		}
		if (c.most >= 3 || c.services > 0) && 2*left <= len(c.voters) {
			return false
		}
	}
	return true
}

func (w *world) cut(id string, off bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.machines[id].cut = off
}

// apply adds a service where a person sees one cluster of all machines.
func (w *world) apply() {
	if w.one() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.machines {
		if m.up {
			w.clusters[m.disk].services++
			return
		}
	}
}
