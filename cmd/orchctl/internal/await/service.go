package await

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// watchedService is what a command that waits knows about a service.
type watchedService struct {
	name    string
	cluster api.Overview
	status  api.ServiceStatus
	rows    []api.Row
}

func watchService(o api.Overview, name string) watchedService {
	s := watchedService{name: name, cluster: o}
	s.rows = slices.DeleteFunc(slices.Clone(o.Containers), func(row api.Row) bool { return row.Service != name })
	if i := slices.IndexFunc(o.Status.Services, func(v api.ServiceStatus) bool { return v.Name == name }); i >= 0 {
		s.status = o.Status.Services[i]
	}
	return s
}

var errRemovedMeanwhile = errors.New("another command has removed it")

// checkIntent returns an error if another command has undone the one that waits.
func (s watchedService) checkIntent(wantStopped bool) error {
	switch settings, exists := s.cluster.Services[s.name]; {
	case s.cluster.Services == nil:
	case !exists || settings.Removing:
		return errRemovedMeanwhile
	case settings.Stopped && !wantStopped:
		return fmt.Errorf("it has been stopped; 'orchctl start %s' starts it", s.name)
	case !settings.Stopped && wantStopped:
		return errors.New("another command has started it again")
	}
	return nil
}

// progress describes what keeps a service from being healthy and up to date.
func (s watchedService) progress() string {
	if i := slices.IndexFunc(s.rows, func(row api.Row) bool { return !row.Status && row.Phase != api.PhaseCompleted }); i >= 0 {
		row := s.rows[i]
		if row.Reason == "" || row.Node != "" && row.Reason == s.status.ScaleReason { // a new container has the reason for its placement
			row.Reason = "not healthy yet"
		}
		return describeRow(row)
	}
	for _, p := range s.cluster.Status.Pending {
		startsIt := p.Code == fsm.CauseStartService || p.Code == fsm.CauseRollOut || p.Code == fsm.CauseRollBack
		if startsIt && p.Service == s.name {
			return p.What + ": " + p.Reason
		}
	}
	for _, i := range s.cluster.Status.Impaired {
		if i.Subject == s.name {
			return i.Reason
		}
	}
	if len(s.rows) == 0 {
		return s.name + " has no container yet; 'orchctl status' shows why"
	}
	return fmt.Sprintf("%s has %d of %d containers healthy", s.name, s.status.Healthy, max(s.status.Desired, s.status.Healthy))
}

func describeRow(row api.Row) string {
	where := ""
	if row.Node != "" {
		where = " on " + row.Node
	}
	return strings.TrimSuffix(fmt.Sprintf("%s/%d%s is %s: %s", row.Service, row.Number, where, row.Phase, row.Reason), ": ")
}
