package proxy

import (
	"hash/maphash"
	"time"
)

// maxTopClients is how many clients a topClients keeps. One with over 1/64 of all weight is always among them.
const maxTopClients = 64

var clientSeed = maphash.MakeSeed()

// ClientLoad is what a client has sent to a service.
type ClientLoad struct {
	Requests uint64
	Refused  uint64        // of Requests, by an access rule
	Time     time.Duration // that they have spent in containers, until the response header
}

func (l *ClientLoad) add(other ClientLoad) {
	l.Requests += other.Requests
	l.Refused += other.Refused
	l.Time += other.Time
}

// topClients finds the heaviest of any number of clients in fixed memory, with the Space-Saving algorithm of
// Metwally, Agrawal and El Abbadi: a new client replaces the lightest one, and inherits its weight. It does not inherit
// the load, so no client is blamed for another's requests.
type topClients struct {
	entries    []topClient
	hasEvicted bool
}

type topClient struct {
	hash   uint64
	weight float64
	load   ClientLoad
	name   []byte // reused by the client that replaces it
}

func (t *topClients) add(name string, load ClientLoad, weight float64) {
	entry := t.entryFor(name)
	entry.weight += weight
	entry.load.add(load)
}

func (t *topClients) entryFor(name string) *topClient {
	hash := maphash.String(clientSeed, name)

	lightest := 0
	for i := range t.entries {
		if t.entries[i].hash == hash {
			return &t.entries[i]
		}
		if t.entries[i].weight < t.entries[lightest].weight {
			lightest = i
		}
	}

	if len(t.entries) < maxTopClients {
		t.entries = append(t.entries, topClient{hash: hash, name: []byte(name)})
		return &t.entries[len(t.entries)-1]
	}

	t.hasEvicted = true
	entry := &t.entries[lightest]
	*entry = topClient{hash: hash, weight: entry.weight, name: append(entry.name[:0], name...)}
	return entry
}

// TopClients has the clients with the most requests or the most time.
type TopClients struct {
	Loads map[string]ClientLoad
	// Estimated means that there were too many clients. Some are then missing, and each load is a lower bound.
	Estimated bool
}

// export returns a copy, under the names that format makes of the stored ones.
func (t *topClients) export(format func([]byte) string) TopClients {
	top := TopClients{Loads: map[string]ClientLoad{}, Estimated: t.hasEvicted}
	for _, entry := range t.entries {
		name := format(entry.name)
		load := top.Loads[name]
		load.add(entry.load)
		top.Loads[name] = load
	}
	return top
}
