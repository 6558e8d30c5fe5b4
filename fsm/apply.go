package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The errors of a refused command. A refusal is definite: every node has applied the command and
// refused it in the same way, and nothing has changed.
var (
	ErrStale         = errors.New("the cluster state has changed in the meantime")
	ErrNoSuchService = errors.New("no such service")
	ErrNoSuchRow     = errors.New("no such container")
	ErrNoSuchNode    = errors.New("no such node")
	ErrExists        = errors.New("already exists")
	ErrPortInUse     = errors.New("port in use")
	ErrAddrInUse     = errors.New("address in use by another node")
	ErrNodeInUse     = errors.New("node still has containers")
	ErrNodeDown      = errors.New("node is not alive")
	ErrOutOfRange    = errors.New("out of range")
	ErrForeign       = errors.New("belongs to another cluster")
	ErrRefused       = errors.New("access denied")
	ErrNoSuchUser    = errors.New("no such user")
)

// StableAfter is how long (ms) a container must be healthy before its failure count is reset: ten
// consecutive health checks.
const StableAfter = 10_000

// draft is the next state while a command is being applied. It shares its slices with the old
// state, so they must be copied before they are modified.
type draft struct {
	State
	index uint64
	by    string // who requested the command
	// rollbackTargets remembers keptRollbackTarget by project, because each changed service asks for it.
	rollbackTargets map[string]uint64
}

// Apply returns the state after command c, which was proposed at stamp (ms) and committed at index
// in term. It does not modify s. A refused command returns an error and changes only Applied, Term
// and Stamp.
func Apply(s *State, index, term uint64, stamp int64, c Command) (*State, any, error) {
	d := &draft{index: index}
	d.startFrom(s, term, stamp)
	d.by = truncate(Author(c))
	result, err := c.apply(d)
	if err == nil && s.AtLevel() >= DeploymentLevel && IsLimited(c) {
		err = checkGrowth(s, &d.State, c)
	}
	if err != nil {
		d.startFrom(s, term, stamp)
		return &d.State, nil, err
	}
	d.abortSupersededStandbys()
	return &d.State, result, nil
}

// startFrom makes the draft a copy of s in which only Applied, Term and Stamp have advanced.
func (d *draft) startFrom(s *State, term uint64, stamp int64) {
	d.State = *s
	d.Applied = d.index
	d.Term = term
	d.Stamp = max(s.Stamp, stamp)
}

func truncate(reason string) string {
	if len(reason) > MaxReason {
		return strings.ToValidUTF8(reason[:MaxReason], "")
	}
	return reason
}

func (d *draft) editService(name string) (*Service, error) {
	i, ok := findService(d.Services, name)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchService, name)
	}
	d.Services = slices.Clone(d.Services)
	return &d.Services[i], nil
}

// editRow returns a writable copy of the row, or ErrStale if it has changed since r was read.
func (d *draft) editRow(r Row) (*Container, error) {
	i, ok := findContainer(d.Containers, r.Service, r.Number)
	if !ok {
		return nil, fmt.Errorf("%w: %s/%d", ErrNoSuchRow, r.Service, r.Number)
	}
	if have := d.Containers[i]; have.Generation != r.Generation || have.Index > r.Seen {
		return nil, fmt.Errorf("%w: %s/%d is at generation %d, index %d; expected generation %d, index %d",
			ErrStale, r.Service, r.Number, have.Generation, have.Index, r.Generation, r.Seen)
	}
	return d.touchRow(i), nil
}

func (d *draft) touchRow(i int) *Container {
	d.Containers = slices.Clone(d.Containers)
	d.Changed = d.index
	d.Containers[i].Index = d.index
	return &d.Containers[i]
}

// removeRow removes a row. If it was the last row of a service that is being deleted, it removes
// the service too.
func (d *draft) removeRow(c Container) {
	if sv, _ := d.Service(c.Service); d.IsBeingStopped(sv) {
		d.rememberStoppedContainer(c)
	}

	i, _ := findContainer(d.Containers, c.Service, c.Number)
	d.Containers = slices.Delete(slices.Clone(d.Containers), i, i+1)
	d.Changed = d.index
	d.removeServiceIfEmpty(c.Service)
}

func (d *draft) removeServiceIfEmpty(name string) {
	i, ok := findService(d.Services, name)
	if !ok || !d.Services[i].Removing || len(d.Rows(name)) > 0 || d.Services[i].runsJob() {
		return
	}
	if d.AtLevel() >= TaskLevel && d.Services[i].Task.Phase == Running {
		return // a service of the same name must not start its before command meanwhile
	}
	d.TurnFloor = max(d.TurnFloor, d.Services[i].Turn)
	d.reserveAddress(d.Services[i])
	d.recordRemoval(d.Services[i])
	d.addEvent("service-removed", name, 0, "", "its last container has stopped")
	d.Services = slices.Delete(slices.Clone(d.Services), i, i+1)
	d.Leases = slices.DeleteFunc(slices.Clone(d.Leases), func(l Lease) bool { return l.Service == name })
	if d.AtLevel() >= DeploymentLevel {
		d.assignAddresses()
	}
	d.syncImages()
}
