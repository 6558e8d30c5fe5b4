package fsm

// Lease is the last range of turns that a node took for a service. It makes TakeTurns idempotent.
type Lease struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"` // identifies one run of the node's daemon
	Seq     uint64 `json:"seq"`
	From    uint64 `json:"from"`
	Count   uint64 `json:"count"`
}

// Bucket holds the request statistics of one second.
type Bucket struct {
	Second int64  `json:"s"` // seconds since the Unix epoch
	Count  uint64 `json:"n"`
	// Busy is the total time that requests were in flight, and Worked the CPU time, both in ms. Two
	// requests of one second each add up to two seconds.
	Busy   uint64 `json:"b,omitempty" level:"9"`
	Worked uint64 `json:"w,omitempty" level:"9"`
}

// Lease returns the last range of turns that node took for service.
func (s *State) Lease(service, node string) (Lease, bool) {
	for _, l := range s.Leases {
		if l.Service == service && l.Node == node {
			return l, true
		}
	}
	return Lease{}, false
}

// TurnRow returns the row whose turn it is, or false if none is in rotation. Turn t goes to the (t
// mod n)-th row in rotation; degraded rows count only if there are no others.
func (s *State) TurnRow(service string) (Container, bool) {
	sv, ok := s.Service(service)
	rows := s.ReadyRows(sv)
	if !ok || len(rows) == 0 {
		return Container{}, false
	}
	if preferred := filter(rows, func(c Container) bool { return !s.Degraded(c) }); len(preferred) > 0 {
		rows = preferred
	}
	return rows[sv.Turn%uint64(len(rows))], true
}

// Requests returns the number of requests counted within window (ms) up to now (ms), in whole
// seconds.
func (sv Service) Requests(now, window int64) uint64 {
	var n uint64
	from := now/1000 - window/1000
	for _, b := range sv.Buckets {
		if b.Second > from && b.Second <= now/1000 {
			n += b.Count
		}
	}
	return n
}
