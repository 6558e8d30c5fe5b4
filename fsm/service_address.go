package fsm

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// MaxServiceAddress is the highest number of a service's internal address. It equals the number of
// container ports, which also limits how many services can run.
const MaxServiceAddress = 1000

// maxReservedAddresses is how many deleted services keep their address.
const maxReservedAddresses = 256

// ReservedAddress is the address of a deleted service. Running containers have it in /etc/hosts,
// so a new service of the same name must get it again, and no other should.
type ReservedAddress struct {
	Service string `json:"service"`
	Number  int    `json:"number"` // as Service.AddressNumber
}

// reserveAddress keeps the address of a service that is being deleted.
func (d *draft) reserveAddress(s Service) {
	if d.AtLevel() < 12 || s.AddressNumber == 0 {
		return
	}
	kept := d.ReservedAddresses[max(0, len(d.ReservedAddresses)+1-maxReservedAddresses):]
	d.ReservedAddresses = append(slices.Clone(kept), ReservedAddress{Service: s.Name, Number: s.AddressNumber})
	for i, number := range s.ReplicaAddresses {
		d.ReservedAddresses = append(d.ReservedAddresses, ReservedAddress{Service: replicaReservation(s.Name, i+1), Number: number})
	}
}

// assignAddresses gives an internal address to each service that has none yet.
func (d *draft) assignAddresses() {
	if d.AtLevel() < 8 {
		return
	}
	for i := range d.Services {
		if s := &d.Services[i]; s.AddressNumber == 0 {
			s.AddressNumber = d.allocateAddress(s.Name)
		}
	}
	d.assignReplicaAddresses()
}

// allocateAddress returns the address that is reserved for the service, else the next free one,
// else the one that has been reserved longest. It returns 0 if services use them all. Free
// addresses are used in rotation, because clients cache DNS answers for a while.
func (d *draft) allocateAddress(service string) int {
	if i := slices.IndexFunc(d.ReservedAddresses, func(r ReservedAddress) bool { return r.Service == service }); i >= 0 {
		return d.takeReservedAddress(i)
	}

	taken := make(map[int]bool, len(d.Services))
	for i := range d.Services {
		s := &d.Services[i]
		taken[s.AddressNumber] = true
		for _, number := range s.ReplicaAddresses {
			taken[number] = true
		}
	}

	for _, r := range d.ReservedAddresses {
		taken[r.Number] = true
	}

	for range MaxServiceAddress {
		if d.LastAddressNumber = d.LastAddressNumber%MaxServiceAddress + 1; !taken[d.LastAddressNumber] {
			return d.LastAddressNumber
		}
	}

	if len(d.ReservedAddresses) > 0 {
		return d.takeReservedAddress(0)
	}

	return 0
}

func (d *draft) takeReservedAddress(i int) int {
	number := d.ReservedAddresses[i].Number
	d.ReservedAddresses = slices.Concat(d.ReservedAddresses[:i], d.ReservedAddresses[i+1:])
	return number
}

// AliasOwner returns the service that a name leads to as an alias, in a container of the spec from.
// It returns "" if the name is no alias there, or if a service's name takes precedence. The order is:
//
//  1. the names of the project's own services;
//  2. the project's aliases;
//  3. the names of other projects' services;
//  4. an alias that only one service of another open project has, unless it has a dot and might
//     hide a public name.
func (s *State) AliasOwner(from appspec.Spec, name string) string {
	named, isService := s.Service(name)
	isOwnService := isService && !named.Removing && named.Spec.Project == from.Project
	if _, separated := from.Separated.Services[name]; separated || isOwnService {
		return ""
	}

	var own *Service
	var foreign []string
	for i := range s.Services {
		sv := &s.Services[i]
		switch {
		case sv.Removing || !slices.Contains(sv.Spec.Aliases, name):
		case sv.Spec.Project != from.Project:
			if !s.IsIsolated(sv.Spec.Project) {
				foreign = append(foreign, sv.Name)
			}
		case own == nil || sv.createdAt() < own.createdAt(): // a restore can leave two with the same alias
			own = sv
		}
	}

	switch {
	case own != nil:
		return own.Name
	case isService || len(foreign) != 1 || strings.Contains(name, "."):
		return ""
	}

	return foreign[0]
}

// checkAliasClashes returns an error if a name would lead to two services of one project. Services
// without a project count as one project.
func (s *State) checkAliasClashes(spec appspec.Spec) error {
	if s.AtLevel() < appspec.ComposeLevel {
		return nil
	}

	names := spec.OwnNames()
	for i := range s.Services {
		other := &s.Services[i]
		if other.Name == spec.Name || other.Removing || other.Spec.Project != spec.Project {
			continue
		}
		if len(spec.Aliases) == 0 && len(other.Spec.Aliases) == 0 {
			continue
		}

		for _, name := range other.Spec.OwnNames() {
			switch ours, theirs := slices.Contains(spec.Aliases, name), slices.Contains(other.Spec.Aliases, name); {
			case ours && theirs:
				return fmt.Errorf("%w: alias %s belongs to service %s, and services cannot share a name: give each its own alias; "+
					"to move the alias, first apply %[3]s without it", ErrExists, name, other.Name)
			case ours:
				return fmt.Errorf("%w: alias %s is the name of %s: choose another alias, or first run 'orchctl delete %s'",
					ErrExists, name, s.describeService(other.Name), other.Name)
			case theirs && slices.Contains(names, name):
				return fmt.Errorf("%w: the name %s is an alias of %s: choose another name, or first apply %s without that alias",
					ErrExists, name, s.describeService(other.Name), other.Name)
			}
		}
	}

	return nil
}

// withoutTakenAliases returns the spec of a rollback without the aliases that other services have
// taken since.
func (s *State) withoutTakenAliases(target appspec.Spec) appspec.Spec {
	target.Aliases = filter(target.Aliases, func(alias string) bool {
		return s.checkAliasClashes(appspec.Spec{Name: target.Name, Project: target.Project,
			Aliases: []string{alias}}) == nil
	})
	return target
}
