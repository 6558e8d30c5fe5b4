package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// A service that is stopped has no rows, and neither has a container that stays down. The containers of a Compose
// service still exist on their nodes. They can only start again with the number and port that they were created with,
// so the service remembers those. Any service remembers a container that has data in a VOLUME of its image, because
// its node keeps the data under its number.

// StoppedContainer is a container without a row. Its node keeps it, or its ImageData, until the service is started.
type StoppedContainer struct {
	Number int    `json:"number"`
	Node   string `json:"node"`
	Port   int    `json:"port"`
	Build  uint64 `json:"build"`
	// ImageData is that of its last row, and passes to the next one on the same node.
	ImageData string `json:"image_data,omitempty"`
}

// RestartsSameContainer reports whether the containers of a service start again with their files, as under Docker.
// One with a replica volume is always new, because its environment says what has become of the data.
func (s *State) RestartsSameContainer(sv Service) bool {
	if s.AtLevel() < SafeDefaultsLevel || sv.Removing || len(sv.Revisions) == 0 {
		return false
	}
	return sv.Newest().Marks.Compose && !sv.Spec.HasScope(appspec.ScopeReplica)
}

// StoppedContainers returns the containers that a start of the service would start again, by number.
func (s *State) StoppedContainers(sv Service) []StoppedContainer {
	if len(sv.KeptStopped) == 0 || !s.RestartsSameContainer(sv) {
		return nil
	}
	return filter(sv.KeptStopped, func(c StoppedContainer) bool { return c.Build == sv.Newest().Build })
}

// RememberedContainers returns the stopped containers whose numbers, nodes and ports pass to the next rows: those that
// would start again, and those that have ImageData.
func (s *State) RememberedContainers(sv Service) []StoppedContainer {
	if len(sv.KeptStopped) == 0 || sv.Removing {
		return nil
	}
	return filter(sv.KeptStopped, func(c StoppedContainer) bool {
		return c.ImageData != "" || s.startsAgain(sv, c.Build)
	})
}

// VolumeUsersWithImageData returns the containers that mount a volume and have data in a VOLUME of their image. Those
// of a stopped service have only their service, number, node and ImageData. They count only if the volume is with
// their data, because a volume elsewhere may have to move there before they can start.
func (s *State) VolumeUsersWithImageData(key string) []Container {
	record, _ := s.Volume(key)
	users := filter(s.VolumeRows(key), func(row Container) bool { return row.HasImageData() })
	for _, sv := range s.Services {
		for _, c := range s.RememberedContainers(sv) {
			if c.ImageData != "" && sv.Spec.MountsVolume(key, c.Number) && s.SameLocation(record.Node, c.Node) {
				users = append(users, Container{Service: sv.Name, Number: c.Number, Node: c.Node, ImageData: c.ImageData})
			}
		}
	}
	return users
}

// RemembersRow reports whether a row is among the RememberedContainers once it has been stopped.
func (s *State) RemembersRow(sv Service, r Container) bool {
	return !sv.Removing && (r.HasImageData() || s.startsAgain(sv, r.Build))
}

// startsAgain reports whether a stopped container of that build can start again.
func (s *State) startsAgain(sv Service, build uint64) bool {
	return s.RestartsSameContainer(sv) && build == sv.Newest().Build
}

// StaysStopped reports whether a service runs no container until a user starts or applies it. That is not so for a
// sleeping preview, nor for a service that an apply or a rollback with data is going to start.
func (s *State) StaysStopped(sv Service) bool {
	if !sv.Stopped || sv.Asleep {
		return false
	}
	if sv.StartPending {
		return s.StoppedByRollback(sv)
	}

	rollback := s.History(sv.Spec.Project).Rollback
	return !rollback.InProgress() || !slices.Contains(rollback.Running, sv.Name)
}

// IsBeingStopped reports whether the rows of a service end because it was stopped, even if it has been started since.
func (s *State) IsBeingStopped(sv Service) bool {
	if sv.Stopped {
		return true
	}

	stays := func(c Container) bool { return c.Desired == Running || c.NextNode != "" || c.Paused }
	return len(sv.LastNodes) > 0 && !slices.ContainsFunc(s.rows(sv.Name), stays)
}

// rememberStoppedContainer records a row that is about to be removed, if its container or data are still needed.
func (d *draft) rememberStoppedContainer(r Container) {
	sv, _ := d.Service(r.Service)
	if !d.RemembersRow(sv, r) || r.StandIn {
		return
	}

	stopped := filter(d.RememberedContainers(sv), func(c StoppedContainer) bool { return c.Number != r.Number })
	stopped = append(stopped, StoppedContainer{Number: r.Number, Node: r.Node, Port: r.Port, Build: r.Build,
		ImageData: r.ImageData})
	slices.SortFunc(stopped, func(a, b StoppedContainer) int { return a.Number - b.Number })

	s, _ := d.editService(r.Service) // every row has a service
	s.KeptStopped = stopped
}

// stoppedImageData returns the ImageData of the stopped container whose place a new row takes, or "".
func (s *State) stoppedImageData(sv Service, placed Container) string {
	for _, c := range s.RememberedContainers(sv) {
		if c.Number == placed.Number && c.Node == placed.Node {
			return c.ImageData
		}
	}
	return ""
}

// forgetStoppedContainer drops the record of a container whose number a new row has taken, and all records once the
// service has enough rows.
func (d *draft) forgetStoppedContainer(placed Container) {
	sv, _ := d.Service(placed.Service)
	if len(sv.KeptStopped) == 0 {
		return
	}

	s, _ := d.editService(placed.Service) // every row has a service
	isOther := func(c StoppedContainer) bool { return c.Number != placed.Number }
	s.KeptStopped = filter(d.RememberedContainers(sv), isOther)

	replicas := filter(d.rows(sv.Name), func(c Container) bool { return !c.StandIn })
	if len(replicas) >= sv.Decision.Desired {
		s.KeptStopped = nil
	}
}
