package control

import (
	"errors"

	"orch/fsm"
)

// defaultPathBuilds records, for each service without an explicit health path, the oldest build
// that this term has seen serve the default path.
//
// Most applications do not have that path, so a 404 counts as healthy. But if one build has it, a
// newer build that returns 404 is either a different program or broken, and must not replace it.
type defaultPathBuilds map[serviceKey]uint64

type serviceKey struct {
	service string
	added   int64 // distinguishes services that had the same name
}

// interpret returns the result of a health check, with a 404 for the default path turned into
// success if that is allowed.
func (p defaultPathBuilds) interpret(sv fsm.Service, row fsm.Container, err error) error {
	k := serviceKey{sv.Name, sv.Added}
	oldest, known := p[k]
	if err == nil {
		if s := sv.SpecOf(row); s.HealthType() == fsm.HealthHTTP && s.UsesDefaultHealthCheck() && (!known || row.Build < oldest) {
			p[k] = row.Build
		}
		return nil
	}
	if unhealthy := (*Unhealthy)(nil); errors.As(err, &unhealthy) && unhealthy.defaultPathMissing && (!known || row.Build < oldest) {
		return nil
	}
	return err
}

// noteDefaultPath keeps a 500 from counting as a crash if the container does not have the default path. An
// ordinary application may respond with 500 to every path while its database is away.
func (w *rowWatch) noteDefaultPath(err error) {
	unhealthy, failed := errors.AsType[*Unhealthy](err)
	if !failed {
		w.lacksDefaultPath = false
		return
	}

	w.lacksDefaultPath = w.lacksDefaultPath || unhealthy.defaultPathMissing
	if unhealthy.Code == causeCrash && w.lacksDefaultPath {
		unhealthy.Code = ""
	}
}
