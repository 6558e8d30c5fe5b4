package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// mtuOption is the option of Docker's bridge driver that sets a network's MTU.
const mtuOption = "com.docker.network.driver.mtu"

// checkNetworks reports the settings of the file's networks that the cluster cannot honor.
func (cr *converter) checkNetworks() {
	for _, n := range cr.network {
		for _, name := range slices.Sorted(maps.Keys(n.Networks)) {
			cr.checkNetwork(n, name)
		}
	}

	i := slices.IndexFunc(cr.network, cr.isInOpenProject)
	switch {
	case !cr.networksMatter():
	case i >= 0:
		cr.explain(fmt.Sprintf("ignored, because the project is open: its services reach each other, the internet and other "+
			"open projects; run 'orchctl project isolate %s', and apply this file again", cr.projectOf(cr.network[i])), "networks")
	case !cr.hasSafeDefaults():
		cr.addNote("ignored, so every service reaches the others and the internet: "+applyAfterUpgrade, "networks")
	}
}

func (cr *converter) projectOf(n *serviceNetwork) string {
	own, _ := n.extension["project"].(string)
	return cmp.Or(own, cr.project.Name)
}

func (cr *converter) isInOpenProject(n *serviceNetwork) bool {
	return !cr.input.Preview && slices.Contains(cr.cluster.OpenProjects, cr.projectOf(n))
}

// networksMatter reports whether the file's networks do more than connect all its services.
func (cr *converter) networksMatter() bool {
	var distinct []appspec.Networks
	for _, n := range cr.network {
		own := cr.networksOf(n)
		if !slices.ContainsFunc(distinct, func(other appspec.Networks) bool { return slices.Equal(own, other) }) {
			distinct = append(distinct, own)
		}
	}

	return slices.ContainsFunc(distinct, func(own appspec.Networks) bool {
		separates := slices.ContainsFunc(distinct, func(other appspec.Networks) bool { return !own.Overlap(other) })
		return own.AllInternal() || own.MTU() != 0 || own.HasExternal() || separates
	})
}

// networksOf returns the networks of a service as a spec has them.
func (cr *converter) networksOf(n *serviceNetwork) (networks appspec.Networks) {
	for _, key := range slices.Sorted(maps.Keys(n.Networks)) {
		if network := cr.convertNetwork(key); !slices.Contains(networks, network) { // two keys may have one name
			networks = append(networks, network)
		}
	}
	if len(networks) == 0 { // it has a network_mode
		return appspec.Networks{{Name: appspec.DefaultNetwork}}
	}
	return networks
}

// convertNetwork converts the network with a key. One that has its own name is external too, because under
// Compose every project that gives this name gets the same network.
func (cr *converter) convertNetwork(key string) appspec.Network {
	config := cr.project.Networks[key]
	network := appspec.Network{Name: key, Internal: config.Internal}
	network.MTU, _ = strconv.Atoi(config.DriverOpts[mtuOption]) // checkNetwork reports another value

	if hasOwnName := config.Name != "" && config.Name != cr.project.Name+"_"+key; hasOwnName || bool(config.External) {
		network.Name, network.External = cmp.Or(config.Name, key), true
	}
	return network
}

// convertNetworks writes a service's networks to its draft. Without them it is on all networks of its project,
// which is right for a file that has just one.
func (cr *converter) convertNetworks(n *serviceNetwork, d specDraft) {
	if cr.hasSafeDefaults() && !cr.isInOpenProject(n) && !cr.onlyPlainNetwork {
		d.set(cr.lines.lineOf(n.at("networks")...), cr.networksOf(n), "networks")
	}
}

// hasOnlyPlainNetwork reports whether the specs need no networks. A network other than the default is still named,
// because another project may join it, unless that would replace running containers.
func (cr *converter) hasOnlyPlainNetwork() bool {
	keys := map[string]bool{}
	for _, services := range []types.Services{cr.project.Services, cr.project.DisabledServices, cr.selection.whole} {
		for _, s := range services {
			for key := range s.Networks {
				keys[key] = true
			}
		}
	}
	if len(keys) != 1 {
		return len(keys) == 0
	}

	key := slices.Collect(maps.Keys(keys))[0]
	if cr.convertNetwork(key) != (appspec.Network{Name: key}) {
		return false
	}
	runsWithout := func(n *serviceNetwork) bool { return n.running.Name != "" && len(n.running.Networks) == 0 }
	return key == appspec.DefaultNetwork || slices.ContainsFunc(cr.network, runsWithout)
}

func (cr *converter) checkNetwork(n *serviceNetwork, name string) {
	network := cr.project.Networks[name]
	switch {
	case network.Driver == "macvlan" || network.Driver == "ipvlan":
		cr.refuseIfNew(n, "a container cannot have its own address on the node's network ("+network.Driver+"): remove this network, and publish the service's ports",
			n.at("networks", name)...)
	case network.Driver == "host" || network.Name == "host":
		cr.refuseIfNew(n, "a container cannot use the node's network: remove this network, and publish the service's ports", n.at("networks", name)...)
	case bool(network.External) && cr.hasSafeDefaults() && !cr.isInOpenProject(n) && !cr.noted["network "+name]:
		cr.noted["network "+name] = true
		text := "connects the isolated projects that name it, from the first 'apply --share' of an unscoped user on; " +
			"with an open project, the service that is called needs shared_with"
		if cr.input.Preview {
			text = "connects a preview with no other project"
		}
		cr.explain(text, "networks", name)
	}

	if mtu, isSet := network.DriverOpts[mtuOption]; isSet && !cr.noted["mtu "+name] {
		cr.noted["mtu "+name] = true
		if _, err := strconv.Atoi(mtu); err != nil {
			cr.refuseIfNew(n, fmt.Sprintf("%s: expected a number such as 1400, got %q", mtuOption, mtu), "networks", name, "driver_opts")
		}
	}

	settings := n.Networks[name]
	if settings == nil {
		return
	}

	for _, static := range [][2]string{{"ipv4_address", settings.Ipv4Address}, {"ipv6_address", settings.Ipv6Address}} {
		key, ip := static[0], strings.ToLower(static[1])
		if user := slices.IndexFunc(cr.network, func(o *serviceNetwork) bool { return o.references.words[ip] }); user >= 0 {
			cr.refuseIfNew(n, fmt.Sprintf("%s uses the address %s, but containers have no static addresses: use the name %s there", cr.network[user].Name, ip, n.Name),
				n.at("networks", name, key)...)
		}
	}
}

// udpPorts are the conventional ports of StatsD and Jaeger's agent.
var udpPorts = []int{8125, 6831, 6832}

// noteUDP reports that other services seem to send UDP to n.
func (cr *converter) noteUDP(n *serviceNetwork) {
	const text = "service names carry only TCP: UDP that other containers send to this service does not arrive"
	if i := slices.IndexFunc(n.Expose, func(port string) bool { return strings.HasSuffix(port, "/udp") }); i >= 0 {
		cr.addNote(text, n.at("expose")...)
	} else if slices.ContainsFunc(n.incoming, func(a address) bool { return strings.HasSuffix(a.scheme, "udp") || slices.Contains(udpPorts, a.port) }) {
		cr.addNote(text, n.at()...)
	}
}
