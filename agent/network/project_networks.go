package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/cluster/datadir"
	"orch/agent/lib/disk"
	"orch/agent/network/firewall"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// networkFile describes a bridge, in its directory below datadir.NetworksDir.
	networkFile = "network.json"
	// Each service on the bridge has a resolv.conf there, with its name between these.
	resolvPrefix, resolvSuffix = "resolv-", ".conf"
	// sweepInterval is the time between attempts to remove the networks that are no longer needed.
	sweepInterval = 10 * time.Second
	// createAttempts allows for other nodes on the same engine, which may take a subnet first.
	createAttempts = 5
)

// projectNetworks creates and removes the networks of this node.
type projectNetworks struct {
	*Network
	mu    sync.Mutex // held while the engine's networks are read or changed
	known atomic.Pointer[networkSet]
}

// networkSet is immutable.
type networkSet struct {
	byKey     map[string]docker.Network // see bridgePlan
	bySubnet  map[netip.Prefix]projectBridge
	hasClosed bool
}

func openProjectNetworks(n *Network) *projectNetworks {
	pn := &projectNetworks{Network: n}
	saved := map[string]docker.Network{}
	// Run restores what is missing.
	files, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, datadir.NetworksDir, "*", networkFile))
	for _, file := range files {
		var network docker.Network
		if data, err := os.ReadFile(file); err == nil && json.Unmarshal(data, &network) == nil {
			saved[bridgeKey(network)] = network
		}
	}
	pn.publish(saved)
	return pn
}

func (pn *projectNetworks) publish(byKey map[string]docker.Network) {
	set := &networkSet{byKey: byKey, bySubnet: map[netip.Prefix]projectBridge{}}
	for _, network := range byKey {
		set.bySubnet[network.Subnet] = newProjectBridge(network)
		set.hasClosed = set.hasClosed || firewall.IsClosedBridge(network.Bridge)
	}
	pn.known.Store(set)
}

// bridgeAt returns the bridge of an isolated project that has an address.
func (pn *projectNetworks) bridgeAt(addr netip.Addr) (bridge projectBridge, ok bool) {
	subnet, _ := addr.Unmap().Prefix(subnetBits)
	bridge, ok = pn.known.Load().bySubnet[subnet]
	return bridge, ok
}

func (pn *projectNetworks) dirOf(key string) string {
	return filepath.Join(pn.cfg.DataDir, datadir.NetworksDir, key)
}

func ownerLabels(cluster, node string) map[string]string {
	return map[string]string{runner.LabelCluster: cluster, runner.LabelNode: node}
}

// JoinNetwork makes a container of an isolated project use the bridge of its networks. For any
// container, it first waits for the firewall rules that isolate projects, and refuses a public host port.
func (n *Network) JoinNetwork(
	ctx context.Context, service string, networks appspec.Networks, container *engine.Spec,
) error {
	if err := n.Firewall.checkNotForeign(ctx, container.HostPort); err != nil {
		return err
	}
	if err := n.Redirect.waitForIsolation(ctx); err != nil { // only then does CheckClosable know the result
		return err
	}

	v := n.views.View()
	sv, exists := v.Service(service)
	closed := v.IsRehearsal(sv.Spec.Project)
	if !exists { // it may have been a rehearsal's
		return fmt.Errorf("%w: %s", fsm.ErrNoSuchService, service)
	} else if err := n.CheckClosable(); closed && err != nil {
		return err
	}

	if n.cfg.Engine == nil || !v.IsIsolated(sv.Spec.Project) {
		return nil
	}

	plan := n.planBridge(v, sv.Spec.Project, networks)
	network, err := n.projects.ensure(ctx, plan)
	if err != nil {
		return err
	}

	if closed {
		if err := n.closeNetwork(ctx, network, container); err != nil {
			return err
		}
	} else if plan.closed {
		n.closeInternalNetwork(ctx, container)
	}

	container.Network = network.ID
	return n.projects.mountResolvConf(plan.key, container)
}

// ensure returns the network of a plan. It asks the engine each time, because
// 'docker network prune' removes one that is not in use.
func (pn *projectNetworks) ensure(ctx context.Context, plan bridgePlan) (network docker.Network, err error) {
	pn.mu.Lock()
	defer pn.mu.Unlock()

	cluster := pn.member.Identity.ClusterID()
	labels := ownerLabels(cluster, pn.cfg.NodeID)
	labels[labelProject] = plan.caller.Project
	for attempt := range createAttempts {
		existing, listErr := pn.cfg.Engine.Networks(ctx, labels)
		if listErr != nil {
			return network, listErr
		}

		existing = slices.DeleteFunc(existing, func(n docker.Network) bool { return bridgeKey(n) != plan.key })
		if len(existing) > 0 {
			if network, err = pn.removeDuplicates(ctx, plan.key, existing); err != nil {
				return network, err
			}
			return network, pn.remember(plan.key, network)
		}

		subnet, subnetErr := pn.freeSubnet(ctx, attempt)
		if subnetErr != nil {
			return network, subnetErr
		}

		network = plan.network(maps.Clone(labels), pn.Discovery.Block(), subnet)
		network.Name = fmt.Sprintf("%s%s-%s-%.6s", docker.NetworkPrefix, plan.key, pn.cfg.NodeID, cluster)
		if network, err = pn.cfg.Engine.CreateNetwork(ctx, network); err == nil {
			pn.cfg.Logger.Info("project network created", "project", plan.caller.Project, "subnet", network.Subnet)
			return network, pn.remember(plan.key, network)
		}
	}

	return network, err
}

// removeDuplicates removes all but one of the networks with a key, and returns that one. Before Docker 25, a creation
// that is repeated after a timeout or a crash can leave two of one name, and no container can start on either.
func (pn *projectNetworks) removeDuplicates(
	ctx context.Context, key string, networks []docker.Network,
) (docker.Network, error) {
	kept := networks[0]
	for _, extra := range networks[1:] {
		if extra.ID == pn.known.Load().byKey[key].ID { // a container may be about to start on it
			kept, extra = extra, kept
		}
		if pn.cfg.Engine.RemoveNetwork(ctx, extra.ID) != nil { // the engine refuses if it is in use
			if err := pn.cfg.Engine.RemoveNetwork(ctx, kept.ID); err != nil {
				return kept, fmt.Errorf("remove the duplicate of network %s: %w", kept.Name, err)
			}
			kept, extra = extra, kept
		}
		pn.cfg.Logger.Warn("duplicate project network removed", "project", extra.Labels[labelProject], "subnet", extra.Subnet)
	}
	return kept, nil
}

// remember records a network in memory and on disk. The caller holds pn.mu.
func (pn *projectNetworks) remember(key string, network docker.Network) error {
	all := maps.Clone(pn.known.Load().byKey)
	if all[key].ID == network.ID {
		return nil
	}
	data, _ := json.Marshal(network) // it has only strings
	path := filepath.Join(pn.dirOf(key), networkFile)
	if err := errors.Join(os.MkdirAll(pn.dirOf(key), 0o700), disk.WriteAtomically(path, data)); err != nil {
		return fmt.Errorf("save network %s: %w", network.Name, err)
	}
	all[key] = network
	pn.publish(all)
	pn.views.Store.Poke() // wakes the firewall
	return nil
}

// mountResolvConf makes a container ask the node's DNS server directly, as on the default bridge.
// Docker's own server would answer for the host names of containers, and so bypass the proxy.
func (pn *projectNetworks) mountResolvConf(key string, container *engine.Spec) error {
	const target = "/etc/resolv.conf"
	if len(container.DNS) == 0 || slices.ContainsFunc(container.Mounts, func(m engine.Mount) bool { return m.Target == target }) {
		return nil
	}
	content := "search " + strings.Join(container.Search, " ") + "\nnameserver " + strings.Join(container.DNS, "\nnameserver ") + "\n"
	name := resolvPrefix + container.Labels[runner.LabelService] + resolvSuffix
	path, err := filepath.Abs(filepath.Join(pn.dirOf(key), name))
	if old, _ := os.ReadFile(path); err == nil && string(old) != content {
		err = disk.WriteAtomically(path, []byte(content))
	}
	if err = errors.Join(err, os.Chmod(path, 0o644)); err != nil { // for the container's user; the directory is private
		return fmt.Errorf("write resolv.conf: %w", err)
	}
	container.Mounts = append(container.Mounts, engine.Mount{Source: path, Target: target, ReadOnly: true})
	return nil
}

// removeUnusedResolvConfs removes the files of the services that have been removed from a project that stays.
func (pn *projectNetworks) removeUnusedResolvConfs() {
	files, _ := filepath.Glob(filepath.Join(pn.dirOf("*"), resolvPrefix+"*"+resolvSuffix))
	v := pn.views.View() // after the listing, so that it has the service of every file
	for _, file := range files {
		service := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), resolvPrefix), resolvSuffix)
		if _, exists := v.Service(service); !exists {
			_ = os.Remove(file) // the next call tries again
		}
	}
}

// RunProjectNetworks removes the networks that no service needs.
func (n *Network) RunProjectNetworks(ctx context.Context) error {
	if n.cfg.Engine == nil || !n.member.Identity.WaitJoined(ctx) {
		return nil
	}

	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()

	for synced := false; ctx.Err() == nil; {
		v := n.views.View()
		needed := n.neededBridges(v)
		unneeded := func(key string) bool { return !needed[key] }
		needsSync := !synced && v.HasIsolatedProject()
		if needsSync || slices.ContainsFunc(slices.Collect(maps.Keys(n.projects.known.Load().byKey)), unneeded) {
			err := n.projects.sweep(ctx)
			if synced = err == nil; !synced {
				n.cfg.Logger.Debug("failed to update the project networks", "reason", err)
			}
		}

		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}

	return nil
}

// sweep makes the recorded networks match the engine's, and removes those that are not needed.
func (pn *projectNetworks) sweep(ctx context.Context) error {
	pn.mu.Lock()
	defer pn.mu.Unlock()

	networks, err := pn.cfg.Engine.Networks(ctx, ownerLabels(pn.member.Identity.ClusterID(), pn.cfg.NodeID))
	if err != nil {
		return err
	}

	byKey := map[string][]docker.Network{}
	for _, network := range networks {
		byKey[bridgeKey(network)] = append(byKey[bridgeKey(network)], network)
	}

	needed := pn.neededBridges(pn.views.View())
	remaining := map[string]docker.Network{}
	for key, existing := range byKey {
		network, removeErr := pn.removeDuplicates(ctx, key, existing)
		err = errors.Join(err, removeErr)
		if needed[key] || pn.cfg.Engine.RemoveNetwork(ctx, network.ID) != nil { // it may still be in use
			remaining[key], err = network, errors.Join(err, pn.remember(key, network))
		}
	}

	for key := range pn.known.Load().byKey {
		if _, remains := remaining[key]; !remains {
			err = errors.Join(err, os.RemoveAll(pn.dirOf(key)))
		}
	}

	pn.publish(remaining)
	pn.views.Store.Poke()
	return err
}

// RemoveProjectNetworks removes the networks of a node that has no containers.
func RemoveProjectNetworks(ctx context.Context, d *docker.Engine, cluster, node string) error {
	networks, err := d.Networks(ctx, ownerLabels(cluster, node))
	for _, network := range networks {
		err = errors.Join(err, d.RemoveNetwork(ctx, network.ID))
	}
	return err
}
