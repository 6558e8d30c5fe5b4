package docker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/container"
)

// ForeignPorts returns the sorted TCP ports that running containers without ownLabel publish on an address.
func (d *Engine) ForeignPorts(ctx context.Context, addr netip.Addr, ownLabel string) ([]uint16, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	list, err := d.api().ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", classify(err))
	}

	var ports []uint16
	for _, c := range list {
		for _, p := range c.Ports {
			if c.Labels[ownLabel] == "" && p.Type == "tcp" && isPublishedOn(p, addr) {
				ports = append(ports, p.PublicPort)
			}
		}
	}

	slices.Sort(ports)
	return slices.Compact(ports), nil
}

func isPublishedOn(p container.Port, addr netip.Addr) bool {
	host, _ := netip.ParseAddr(p.IP) // empty if the port is only exposed
	return host == addr || (host.IsUnspecified() && host.Is4() == addr.Is4())
}
