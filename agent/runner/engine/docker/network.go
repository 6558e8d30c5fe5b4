package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"golang.org/x/sync/singleflight"

	"orch/agent/runner/engine"
)

// Network is a bridge network of the engine.
type Network struct {
	ID     string            `json:"ID"`
	Name   string            `json:"Name"`
	Bridge string            `json:"Bridge"` // the name of its interface, if that was chosen
	Subnet netip.Prefix      `json:"Subnet"` // its first IPv4 subnet
	Labels map[string]string `json:"Labels"`
	// NoMasquerade makes CreateNetwork turn off source NAT, so that other hosts cannot reply to its containers.
	NoMasquerade bool `json:"-"`
	// MTU is what CreateNetwork sets, unless it is 0.
	MTU int `json:"-"`
}

// NetworkPrefix must begin the name of a network that containers join, for Container.Addr to be set.
const NetworkPrefix = "orch-"

// Options of Docker's bridge driver.
const (
	optionBridgeName = "com.docker.network.bridge.name"
	optionMTU        = "com.docker.network.driver.mtu"
)

func toNetwork(n network.Inspect) Network {
	out := Network{ID: n.ID, Name: n.Name, Bridge: n.Options[optionBridgeName], Labels: n.Labels}
	for _, config := range n.IPAM.Config {
		if p, err := netip.ParsePrefix(config.Subnet); err == nil && p.Addr().Is4() && !out.Subnet.IsValid() {
			out.Subnet = p
		}
	}
	return out
}

// Networks returns the networks that have all the labels.
func (d *Engine) Networks(ctx context.Context, labels map[string]string) ([]Network, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	list, err := d.api().NetworkList(ctx, network.ListOptions{Filters: labelFilter(labels)})
	if err != nil {
		return nil, fmt.Errorf("list networks: %w", classify(err))
	}
	out := make([]Network, len(list))
	for i, n := range list {
		out[i] = toNetwork(n)
	}
	return out, nil
}

// CreateNetwork creates a network and returns it with its ID. Without an MTU, it gets that of the default bridge,
// which Docker does not pass on by itself.
func (d *Engine) CreateNetwork(ctx context.Context, n Network) (Network, error) {
	// The engine finishes a canceled request. Before Docker 25, a repeat meanwhile creates a second network of that
	// name, and no container can start on either.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return n, err
	}

	options := map[string]string{optionBridgeName: n.Bridge}
	if n.NoMasquerade {
		options[optionMasquerade] = "false"
	}
	if n.MTU != 0 {
		options[optionMTU] = strconv.Itoa(n.MTU)
	} else if mtu := d.configuredMTU(ctx); mtu != "" {
		options[optionMTU] = mtu
	}

	created, err := d.api().NetworkCreate(ctx, n.Name, network.CreateOptions{
		Driver: network.NetworkBridge, Labels: n.Labels, Options: options, EnableIPv6: new(false),
		IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: n.Subnet.String(), Gateway: n.Subnet.Addr().Next().String()}}},
	})
	if err != nil {
		return n, fmt.Errorf("create network %s with subnet %s: %w", n.Name, n.Subnet, classify(err))
	}

	n.ID = created.ID
	return n, nil
}

// configuredMTU returns the MTU of the default bridge, or "" if that is Docker's default. Copying the default
// would override the engine's default-network-opts.
func (d *Engine) configuredMTU(ctx context.Context) string {
	const dockerDefault = "1500"
	standard, err := d.api().NetworkInspect(ctx, network.NetworkBridge, network.InspectOptions{})
	if err != nil || standard.Options[optionMTU] == dockerDefault {
		return ""
	}
	return standard.Options[optionMTU]
}

// RemoveNetwork removes a network. It fails while a running container uses it, and succeeds if it
// does not exist.
func (d *Engine) RemoveNetwork(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	if err := d.api().NetworkRemove(ctx, id); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove network %.12s: %w", id, classify(err))
	}
	return nil
}

const (
	// addressCacheTime is how long LabelsAt trusts a result if this process has started no container since.
	addressCacheTime = 5 * time.Second
	// addressTimeout is short, because a connection waits for the result.
	addressTimeout = 2 * time.Second
)

// addressCache holds the results of LabelsAt. It is bounded by the addresses of the networks.
type addressCache struct {
	starts  atomic.Uint64 // changes before and after each start, which may reuse an address
	entries sync.Map      // netip.Addr to addressEntry
	lookups singleflight.Group
}

type addressEntry struct {
	labels map[string]string
	starts uint64
	at     time.Time
}

// LabelsAt returns the labels of the container that has an address on a network, even if it is still
// starting. They are nil if there is none. The empty network is the default bridge.
func (d *Engine) LabelsAt(networkID string, addr netip.Addr) (map[string]string, error) {
	starts := d.addresses.starts.Load()
	value, _ := d.addresses.entries.Load(addr)
	cached, ok := value.(addressEntry)
	current := ok && cached.starts == starts
	if current && time.Since(cached.at) < addressCacheTime {
		return cached.labels, nil
	}

	labels, err, _ := d.addresses.lookups.Do(fmt.Sprint(addr, starts), func() (any, error) {
		labels, err := d.findLabelsAt(networkID, addr)
		if err != nil && current { // containers may outlive a restart of the engine
			labels, err = cached.labels, nil
		}
		if err == nil {
			d.addresses.entries.Store(addr, addressEntry{labels, starts, time.Now()})
		}
		return labels, err
	})

	return labels.(map[string]string), err
}

// findLabelsAt asks the network, which has a container's address before the container's own record does.
func (d *Engine) findLabelsAt(networkID string, addr netip.Addr) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), addressTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	networkID = cmp.Or(networkID, network.NetworkBridge)
	n, err := d.api().NetworkInspect(ctx, networkID, network.InspectOptions{})
	if err != nil {
		return nil, fmt.Errorf("inspect network %.12s: %w", networkID, classify(err))
	}

	for id, endpoint := range n.Containers {
		if p, err := netip.ParsePrefix(endpoint.IPv4Address); err != nil || p.Addr() != addr {
			continue
		}
		list, err := d.api().ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("id", id))})
		if err != nil || len(list) == 0 {
			return nil, fmt.Errorf("find the container at %s: %w", addr, errors.Join(err, engine.ErrNotFound))
		}
		return list[0].Labels, nil
	}

	return nil, nil
}
