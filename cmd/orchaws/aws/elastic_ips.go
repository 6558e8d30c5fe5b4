package aws

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Addresses manages Elastic IPs that move between instances. Each is associated with the secondary
// private address of an instance that serves requests. They are identified by a tag
// (deploy/aws/network.tf).
type Addresses struct {
	instances *Instances
	tagValue  string
}

// movableTag marks an Elastic IP as movable. Its value identifies the group of instances.
const movableTag = "orch-moves"

// NewAddresses returns the Elastic IPs whose tag has the given value. It makes no requests.
func NewAddresses(instances *Instances, tagValue string) *Addresses {
	return &Addresses{instances, tagValue}
}

// elasticIP is an Elastic IP and its current association.
type elasticIP struct {
	ID       string `xml:"allocationId"`
	Public   string `xml:"publicIp"`
	Instance string `xml:"instanceId"` // empty if unassociated, or if the instance is terminated
	Private  string `xml:"privateIpAddress"`
	// SecondaryAddress is a secondary private address of an instance. It has no public address of its
	// own, so an Elastic IP can be associated with it.
}

// SecondaryAddress is a secondary private address of an instance, which has no public address of
// its own.
type SecondaryAddress struct{ Instance, Interface, Primary, Private string }

// Published returns the IDs of the instances that currently have one of the Elastic IPs.
func (a *Addresses) Published(ctx context.Context) (instanceIDs []string, err error) {
	list, err := a.list(ctx)
	for _, x := range list {
		if x.Instance != "" {
			instanceIDs = append(instanceIDs, x.Instance)
		}
	}
	return instanceIDs, err
}

// Publish moves Elastic IPs from other instances to the given ones, one to each. Addresses that are
// already on one of them stay, so their connections are not interrupted.
func (a *Addresses) Publish(ctx context.Context, instanceIDs []string) (changed bool, err error) {
	list, err := a.list(ctx)
	if err != nil || !slices.ContainsFunc(list, func(x elasticIP) bool { return !slices.Contains(instanceIDs, x.Instance) }) {
		return false, err
	}

	secondaries, err := a.instances.SecondaryAddresses(ctx, instanceIDs)
	if err != nil {
		return false, err
	}

	moves, err := planMoves(list, secondaries, instanceIDs)
	for _, m := range moves {
		var response struct{}
		if merr := a.instances.call(ctx, url.Values{
			"Action":             {"AssociateAddress"},
			"AllocationId":       {m.address.ID},
			"NetworkInterfaceId": {m.to.Interface},
			"PrivateIpAddress":   {m.to.Private},
			"AllowReassociation": {"true"},
		}, &response); merr != nil {
			return changed, fmt.Errorf("associate %s with %s: %w", m.address.Public, m.to.Instance, merr)
		}

		changed = true
	}

	return changed, err
}

// addressMove associates an Elastic IP with a free secondary address.
type addressMove struct {
	address elasticIP
	to      SecondaryAddress
}

// planMoves finds a free secondary address for each Elastic IP that is not on one of the target
// instances.
func planMoves(list []elasticIP, secondaries []SecondaryAddress, instanceIDs []string) (moves []addressMove, err error) {
	list, secondaries = slices.Clone(list), slices.Clone(secondaries)
	slices.SortFunc(list, func(a, b elasticIP) int { return cmp.Compare(a.ID, b.ID) })

	slices.SortFunc(secondaries, func(a, b SecondaryAddress) int {
		return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.Private, b.Private))
	})

	secondaries = slices.DeleteFunc(secondaries, func(s SecondaryAddress) bool {
		return slices.ContainsFunc(list, func(x elasticIP) bool { return x.Private == s.Private })
	})

	var unplaced []string
	for _, x := range list {
		switch {
		case slices.Contains(instanceIDs, x.Instance):
		case len(secondaries) == 0:
			unplaced = append(unplaced, x.Public)
		default:
			moves, secondaries = append(moves, addressMove{x, secondaries[0]}), secondaries[1:]
		}
	}

	if len(unplaced) > 0 && len(instanceIDs) >= len(list) { // with fewer instances than addresses, leftovers are expected
		err = fmt.Errorf("no instance that serves requests has a free secondary private address for %s", strings.Join(unplaced, " and "))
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

// SecondaryAddresses returns the secondary private addresses of the given instances.
func (c *Instances) SecondaryAddresses(ctx context.Context, ids []string) (secondaries []SecondaryAddress, err error) {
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

	if q, valid := describeInstancesQuery(ids); valid == 0 {
		return nil, nil
	} else if err := c.call(ctx, q, &response); err != nil {
		return nil, fmt.Errorf("describe instances: %w", err)
	}

	for _, i := range response.Instances {
		for _, n := range i.Interfaces {
			secondary := SecondaryAddress{Instance: i.ID, Interface: n.ID}
			for _, a := range n.Addresses {
				if a.Primary {
					secondary.Primary = a.Private
				}
			}

			for _, a := range n.Addresses {
				if !a.Primary {
					secondary.Private = a.Private
					secondaries = append(secondaries, secondary)
				}
			}
		}
	}

	return secondaries, nil
}
