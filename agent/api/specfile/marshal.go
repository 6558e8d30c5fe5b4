package specfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// Marshal returns a file that Parse reads back as the same spec. Default values are omitted, except a
// scale.max that asks for replicas.
func Marshal(spec appspec.Spec) ([]byte, error) {
	spec.DefaultsLevel = 0 // set by the cluster that the file is applied to
	var root yaml.Node
	if err := root.Encode(spec); err != nil {
		return nil, err
	}

	if spec.Uncounted != nil && len(spec.Uncounted) == 0 { // empty differs from omitted
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "uncounted"},
			&yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle})
	}

	spellUnlimited(&root)
	text := func() []byte {
		var b bytes.Buffer
		e := yaml.NewEncoder(&b)
		e.SetIndent(2)
		if e.Encode(&root) != nil || e.Close() != nil {
			return nil // never parses as the same spec
		}
		return b.Bytes()
	}

	want, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}

	roundTrips := func() bool {
		parsed, err := Parse("", text())
		if err != nil || len(parsed) != 1 {
			return false
		}
		if parsed[0].Source.DefaultScale && slices.ContainsFunc(spec.Volumes, lacksScope) {
			return false // without scale.max, the file would ask for one container
		}
		if parsed[0].Source.DefaultScale && !spec.Source.DefaultScale && spec.Scale.Max > 1 {
			return false // without scale.max, the file would be refused if its image has a VOLUME
		}
		got, err := json.Marshal(parsed[0])
		return err == nil && bytes.Equal(got, want)
	}

	if !roundTrips() {
		return nil, fmt.Errorf("cannot write the spec of %s as a YAML file that this release can read: use JSON output instead", spec.Name)
	}

	removeDefaults(&root, roundTrips)
	return text(), nil
}

// spellUnlimited writes the limits that are removed as a word.
func spellUnlimited(root *yaml.Node) {
	for _, path := range limitKeys {
		n := root
		for key := range strings.SplitSeq(path, ".") {
			if n != nil {
				n = MappingValue(n, key)
			}
		}
		if n != nil && n.Value == strconv.Itoa(appspec.Unlimited) {
			n.SetString(unlimited)
		}
	}
}

// removeDefaults removes every key without which the document still means the same. It tries a
// whole block first, and then the keys in it.
func removeDefaults(n *yaml.Node, roundTrips func() bool) {
	for i := 0; i < len(n.Content); {
		all, value := n.Content, n.Content[i+1]
		n.Content = append(append([]*yaml.Node{}, all[:i]...), all[i+2:]...)
		if roundTrips() {
			continue
		}
		n.Content = all
		switch all[i].Value {
		case "health", "scale", "resources", "rollout": // other blocks have no defaults
			removeDefaults(value, roundTrips)
		}
		i += 2
	}
}

// lacksScope reports whether the cluster chooses the scope of a volume when its file is applied.
func lacksScope(v appspec.Volume) bool { return v.Scope == "" && v.IfLost != appspec.IfLostBegin }
