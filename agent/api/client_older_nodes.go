package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"orch/fsm"
)

// This file completes the responses of older nodes, so that callers see one shape. A feature that a
// node lacks is ErrNoRoute or errors.ErrUnsupported.

// complete fills in the fields that an older node leaves out. Every decoded response passes through it.
func complete(response any) {
	switch r := response.(type) {
	case *Overview:
		complete(&r.Status)
		complete(&r.Containers)
	case *Status:
		for i := range r.Services {
			completeService(&r.Services[i])
		}
		for i, p := range r.Pending {
			if p.Code == "" {
				r.Pending[i].Cause = fsm.ParseCause(fsm.TextOfPending, p.What)
			}
		}
	case *[]Row:
		for i := range *r {
			completeRow(&(*r)[i])
		}
	case *PlanWithImage:
		complete(&r.Plan)
	case *Plan:
		if r.CodedNotes == nil {
			for part := range strings.SplitSeq(r.Note, "; ") {
				code := fsm.ParseCause(fsm.TextOfPlanNote, part).Code
				r.CodedNotes = append(r.CodedNotes, fsm.NewNotes(code, nil, part)...)
			}
		}
	case *RollbackPlan:
		risky := func(c Change) bool { return c.Key == "volumes" || strings.HasPrefix(c.Key, "secret") }
		if r.Update == nil && slices.ContainsFunc(r.Changes, risky) {
			r.NeedsConfirmation = true
		}
	}
}

func completeService(v *ServiceStatus) {
	if v.State != "" {
		return
	}
	switch v.Ready = v.Healthy; {
	case v.Completed:
		v.State = StateCompleted
	case v.Desired == 0 && fsm.ParseCause(fsm.TextOfState, v.ScaleReason).Code == fsm.CauseRequested:
		v.State = StateStopped
	case v.Rollout != nil && v.Rollout.Outcome == fsm.Rolling:
		v.State = StateUpdating
	case v.Healthy < v.Desired || v.Healthy == 0:
		v.State, v.Cause = StateUnhealthy, fmt.Sprintf("see 'orchctl ps %s'", v.Name)
	default:
		v.State = StateHealthy
	}
}

func completeRow(r *Row) {
	r.Code = r.Code.OrParsed(fsm.TextOfAPIRow, r.Reason)
	if r.State != "" {
		return
	}

	switch r.RestartsUnknown = true; {
	case r.Degraded:
		r.State = StateDegraded
	case r.Phase == fsm.Running && r.Status:
		r.State = StateHealthy
	case fsm.ParseCause(fsm.TextOfState, r.Reason).Code == fsm.CauseBackOff:
		r.State = StateCrashing
	case r.Phase == fsm.Running:
		r.State = StateUnhealthy
	case r.Phase == fsm.Draining:
		r.State = StateStopping
	default:
		r.State = State(r.Phase)
	}
}

// appliedWithoutEvent stands in for changedHeader: the state machine records an event with the user's
// name for each change, and none for a repeated one. It is false if a look-up fails.
func (c *Client) appliedWithoutEvent(ctx context.Context, since uint64) bool {
	after, err := c.Report(ctx)
	if err != nil || after.AppliedIndex <= since { // a node that lags has not applied the command yet
		return false
	}

	const follow = false
	var events bytes.Buffer
	if c.Events(ctx, follow, since, &events) != nil || ctx.Err() != nil {
		return false
	}

	for line := range bytes.Lines(events.Bytes()) {
		var e Event
		if json.Unmarshal(line, &e) != nil {
			return false
		}
		if e.By != "" && e.By != clusterAuthor {
			return false
		}
	}

	return true
}

// restartedRevision finds the revision of a restart, which may have been rolled back already.
func (c *Client) restartedRevision(ctx context.Context, service string) uint64 {
	list, _ := c.History(ctx, service) // the restart has succeeded in any case
	if i := slices.IndexFunc(list, func(r RevisionInfo) bool { return r.From == 0 }); i >= 0 {
		return list[i].Revision
	}
	return 0
}

// assembleOverview uses the routes that every release has.
func (c *Client) assembleOverview(ctx context.Context) (Overview, error) {
	report, err := c.Report(ctx)
	o := Overview{Node: report.Node}
	if err == nil {
		o.Status, err = c.Status(ctx)
	}
	if err == nil {
		o.Containers, err = c.PSAll(ctx)
	}
	return o, err
}

// ownersFromSpecs is Owners for a node that lacks the route.
func (c *Client) ownersFromSpecs(ctx context.Context) (Owners, error) {
	status, err := c.Status(ctx)
	if err != nil {
		return Owners{}, err
	}

	var state fsm.State
	for _, sv := range status.Services {
		spec, err := c.Spec(ctx, sv.Name, 0)
		switch {
		case errors.Is(err, fsm.ErrNoSuchService): // deleted in the meantime
		case errors.Is(err, ErrNoRoute): // a release without projects
			return Owners{}, nil
		case err != nil:
			return Owners{}, fmt.Errorf("service %s: %w", sv.Name, err)
		default:
			state.Services = append(state.Services, fsm.Service{Name: sv.Name, Spec: spec})
		}
	}

	return OwnersOf(&state), nil
}

// ProjectMembers is Projects for a caller that needs only the services and volumes of projects, which
// it can derive for an older node too. Only the chosen project then has its dependencies, and without
// one the list is empty.
func (c *Client) ProjectMembers(ctx context.Context, chosen string) ([]ProjectInfo, error) {
	list, err := c.Projects(ctx)
	if !errors.Is(err, ErrNoRoute) {
		return list, err
	} else if chosen == "" {
		return nil, nil
	}

	var owners Owners
	err = c.call(ctx, http.MethodGet, "/v1/owners", nil, &owners)
	if errors.Is(err, ErrNoRoute) { // that release has no projects
		return nil, nil
	} else if errors.Is(err, ErrForbidden) { // the role read, which can neither read specs nor act on dependencies
		owners, err = c.ownersForReader(ctx)
		return projectsFromOwners(owners), err
	}

	list = projectsFromOwners(owners)
	if i := slices.IndexFunc(list, func(p ProjectInfo) bool { return p.Name == chosen }); i >= 0 {
		for j, sv := range list[i].Services {
			spec, err := c.Spec(ctx, sv.Name, 0)
			if err != nil && !errors.Is(err, fsm.ErrNoSuchService) {
				return nil, fmt.Errorf("service %s: %w", sv.Name, err)
			}
			list[i].Services[j].DependsOn = slices.Sorted(maps.Keys(spec.DependsOn))
		}
	}

	return list, err
}

func projectsFromOwners(owners Owners) (list []ProjectInfo) {
	project := func(name string) *ProjectInfo {
		i := slices.IndexFunc(list, func(p ProjectInfo) bool { return p.Name == name })
		if i < 0 {
			i, list = len(list), append(list, ProjectInfo{Name: name})
		}
		return &list[i]
	}

	for _, name := range slices.Sorted(maps.Keys(owners.Services)) {
		p := project(owners.Services[name])
		inFile := nameInFile(owners.Separated[p.Name].Services, name)
		p.Services = append(p.Services, ProjectService{Name: name, NameInFile: inFile})
	}

	for _, name := range slices.Sorted(maps.Keys(owners.Volumes)) {
		for _, owner := range owners.Volumes[name] {
			p, inFile := project(owner), nameInFile(owners.Separated[owner].Volumes, name)
			p.Volumes = append(p.Volumes, ProjectVolume{Name: name, NameInFile: inFile})
		}
	}

	return slices.DeleteFunc(list, func(p ProjectInfo) bool { return p.Name == "" })
}

func nameInFile(separated map[string]string, name string) string {
	for plain, inCluster := range separated {
		if inCluster == name {
			return plain
		}
	}
	return name
}

// ownersForReader is Owners for the role read. It takes PROJECT-NAME for a separated name.
func (c *Client) ownersForReader(ctx context.Context) (Owners, error) {
	o := Owners{Services: map[string]string{}, Volumes: map[string][]string{}, Separated: map[string]fsm.Separated{}}
	overview, err := c.Overview(ctx)
	if err != nil {
		return o, err
	}

	separated := func(project, name string) map[string]string {
		return map[string]string{strings.TrimPrefix(name, fsm.SeparatedName(project, "", 0)): name}
	}

	for name, s := range overview.Services {
		o.Services[name] = s.Project
		o.Separated[s.Project] = o.Separated[s.Project].With(fsm.Separated{Services: separated(s.Project, name)})
	}

	const measureSizes = false
	volumes, err := c.Volumes(ctx, measureSizes)
	for _, v := range volumes {
		name, _, _ := strings.Cut(v.Name, ".")
		o.Volumes[name] = []string{v.Project}
		o.Separated[v.Project] = o.Separated[v.Project].With(fsm.Separated{Volumes: separated(v.Project, name)})
	}

	return o, err
}

// markUnknownField makes an older node's refusal of a key in the request match errors.ErrUnsupported.
// That refusal has no code of its own.
func markUnknownField(err error, key string) error {
	if errors.Is(err, ErrBadRequest) && strings.Contains(err.Error(), fmt.Sprintf("unknown field %q", key)) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return err
}
