package fsm

import "slices"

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

	taken := map[int]bool{}
	for _, s := range d.Services {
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
