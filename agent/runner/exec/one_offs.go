package exec

import (
	"maps"
	"sync"

	"orch/fsm"
	"orch/fsm/appspec"
)

// OneOffCounter counts the starts and ends of one-off containers by volume name. The state does
// not show them, and one may start and end within an export.
type OneOffCounter struct {
	mu     sync.Mutex
	counts map[string]uint64
}

func (o *OneOffCounter) count(spec appspec.Spec) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.counts == nil {
		o.counts = map[string]uint64{}
	}
	for _, v := range spec.Volumes {
		o.counts[v.Name]++
	}
}

// Changes returns the number of starts and ends for the volume with that key.
func (o *OneOffCounter) Changes(key string) uint64 {
	name, _, _ := appspec.ParseVolumeKey(key)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts[name]
}

// ForgetRemoved drops the counts of the volumes that have no data and no service, and so cannot be exported.
func (o *OneOffCounter) ForgetRemoved(v *fsm.State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	known := map[string]bool{}
	for _, dir := range v.Directories {
		name, _, _ := appspec.ParseVolumeKey(dir.Key)
		known[name] = true
	}
	for i := range v.Services {
		for _, volume := range v.Services[i].Spec.Volumes {
			known[volume.Name] = true
		}
	}
	maps.DeleteFunc(o.counts, func(name string, _ uint64) bool { return !known[name] })
}

// Count records the start or the end of another write to the volumes of a spec, which the state does not show either.
func (o *OneOffCounter) Count(spec appspec.Spec) { o.count(spec) }
