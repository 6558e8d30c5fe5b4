package control

import (
	"errors"

	"orch/fsm"
)

// defaultPathBuilds are the builds that answer at the path of health that no file has named, each the oldest
// of its service that this term has seen.
//
// Most applications have no such path: they say 404, and are well. But where a version has it, a
// newer one that does not is another program, or a broken one, and must not take its place.
type defaultPathBuilds map[serviceKey]uint64

type serviceKey struct {
	service string
	added   int64 // tells services of one name apart
}

// interpret returns what the result of a question means.
func (p defaultPathBuilds) interpret(sv fsm.Service, row fsm.Container, err error) error {
	k := serviceKey{sv.Name, sv.Added}
	oldest, known := p[k]
	if err == nil {
		if s := sv.SpecOf(row); s.HealthType() == fsm.AskHTTP && s.HealthUnnamed() && (!known || row.Build < oldest) {
			p[k] = row.Build
		}
		return nil
	}
	if unhealthy := (*Unhealthy)(nil); errors.As(err, &unhealthy) && unhealthy.defaultPathMissing && (!known || row.Build < oldest) {
		return nil
	}
	return err
}
