package specfile

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// expandNetworkNames rewrites each plain name in a list of networks as {name: NAME}.
func expandNetworkNames(list *yaml.Node) {
	for _, item := range list.Content {
		if item.Kind != yaml.ScalarNode || item.ShortTag() == "!!null" {
			continue
		}
		name := item.Value
		*item = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: item.Line}
		addString(item, "name", name, item.Line)
	}
}

// sortedNetworks makes the order in a file irrelevant, so that equal sets of networks get one bridge.
func sortedNetworks(networks appspec.Networks) appspec.Networks {
	byName := func(a, b appspec.Network) int { return cmp.Compare(a.Name, b.Name) }
	return slices.SortedStableFunc(slices.Values(networks), byName)
}
