package aws

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Addresses are Elastic IPs that belong to no machine: each is at the second private address of
// one that takes requests. They are told from others by a tag (deploy/aws/network.tf).
type Addresses struct {
	instances *Instances
	tagValue  string
}

// movableTag of an address that moves; its value says with which machines.
const movableTag = "orch-moves"

// NewAddresses asks nobody yet.
func NewAddresses(x *Instances, tagValue string) *Addresses { return &Addresses{x, tagValue} }

// elasticIP is where an Elastic IP is.
type elasticIP struct {
	ID       string `xml:"allocationId"`
	Public   string `xml:"publicIp"`
	Instance string `xml:"instanceId"` // empty: at a machine that is terminated, or at none
	Private  string `xml:"privateIpAddress"`
}

// Seat is the second private address of an instance, which no address of its own is at.
type Seat struct{ Instance, Interface, Primary, Private string }

// Points returns the instances that have one.
func (a *Addresses) Points(ctx context.Context) (at []string, err error) {
	list, err := a.list(ctx)
	for _, x := range list {
		if x.Instance != "" {
			at = append(at, x.Instance)
		}
	}
	return at, err
}

// Point moves addresses that are elsewhere to these instances, one to each. The others stay
// where they are, and so do the connections to them.
func (a *Addresses) Point(ctx context.Context, to []string) (changed bool, err error) {
	list, err := a.list(ctx)
	if err != nil || !slices.ContainsFunc(list, func(x elasticIP) bool { return !slices.Contains(to, x.Instance) }) {
		return false, err
	}
	secondaries, err := a.instances.Seats(ctx, to)
	if err != nil {
		return false, err
	}
	moves, err := planMoves(list, secondaries, to)
	for _, m := range moves {
		var response struct{}
		if merr := a.instances.call(ctx, url.Values{
			"Action": {"AssociateAddress"}, "AllocationId": {m.address.ID}, "NetworkInterfaceId": {m.to.Interface}, "PrivateIpAddress": {m.to.Private}, "AllowReassociation": {"true"},
		}, &response); merr != nil {
			return changed, fmt.Errorf("associate %s with %s: %w", m.address.Public, m.to.Instance, merr)
		}
		changed = true
	}
	return changed, err
}

// addressMove takes an address to a seat that is free.
type addressMove struct {
	address elasticIP
	to      Seat
}

// planMoves finds a machine for each address that is at none of those that clients shall be led to.
func planMoves(list []elasticIP, secondaries []Seat, to []string) (moves []addressMove, err error) {
	list, secondaries = slices.Clone(list), slices.Clone(secondaries)
	slices.SortFunc(list, func(a, b elasticIP) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(secondaries, func(a, b Seat) int {
		return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.Private, b.Private))
	})
	secondaries = slices.DeleteFunc(secondaries, func(s Seat) bool {
		return slices.ContainsFunc(list, func(x elasticIP) bool { return x.Private == s.Private })
	})
	var unplaced []string
	for _, x := range list {
		switch {
		case slices.Contains(to, x.Instance):
		case len(secondaries) == 0:
			unplaced = append(unplaced, x.Public)
		default:
			moves, secondaries = append(moves, addressMove{x, secondaries[0]}), secondaries[1:]
		}
	}
	if len(unplaced) > 0 && len(to) >= len(list) { // else there are fewer machines than addresses
		err = fmt.Errorf("no machine that takes requests has a second private address free for %s", strings.Join(unplaced, " and "))
	}
	return moves, err
}

func (a *Addresses) list(ctx context.Context) ([]elasticIP, error) {
	var response struct {
		Addresses []elasticIP `xml:"addressesSet>item"`
	}
	if err := a.instances.call(ctx, url.Values{"Action": {"DescribeAddresses"}, "Filter.1.Name": {"tag:" + movableTag}, "Filter.1.Value.1": {a.tagValue}}, &response); err != nil {
		return nil, fmt.Errorf("describe addresses: %w", err)
	}
	return response.Addresses, nil
}

// Seats are the second private addresses of instances.
func (x *Instances) Seats(ctx context.Context, ids []string) (secondaries []Seat, err error) {
	var response struct {
		Instances []struct {
			ID         string `xml:"instanceId"`
			Interfaces []struct {
				ID        string `xml:"networkInterfaceId"`
				Addresses []struct {
					Private string `xml:"privateIpAddress"`
					Primary bool   `xml:"primary"`
				} `xml:"privateIpAddressesSet>item"`
			} `xml:"networkInterfaceSet>item"`
		} `xml:"reservationSet>item>instancesSet>item"`
	}
	if q, known := describeInstancesQuery(ids); known == 0 {
		return nil, nil
	} else if err := x.call(ctx, q, &response); err != nil {
		return nil, fmt.Errorf("describe instances: %w", err)
	}
	for _, i := range response.Instances {
		for _, n := range i.Interfaces {
			own := Seat{Instance: i.ID, Interface: n.ID}
			for _, a := range n.Addresses {
				if a.Primary {
					own.Primary = a.Private
				}
			}
			for _, a := range n.Addresses {
				if !a.Primary {
					own.Private = a.Private
					secondaries = append(secondaries, own)
				}
			}
		}
	}
	return secondaries, nil
}
