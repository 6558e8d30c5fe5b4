package specfile

import (
	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// expandDependencyList rewrites depends_on: [db] as depends_on: {db: started}.
func expandDependencyList(n *yaml.Node) {
	var pairs []*yaml.Node
	for _, name := range n.Content {
		pairs = append(pairs, name, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: appspec.ConditionStarted, Line: name.Line})
	}
	n.Kind = yaml.MappingNode
	n.Tag = "!!map"
	n.Content = pairs
}
