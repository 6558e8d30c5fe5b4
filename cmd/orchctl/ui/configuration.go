package ui

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
)

// nameOnlyKeys are the maps of a spec whose values may be secret, also where they are not sealed.
var nameOnlyKeys = []string{"env", "secret_env", "secrets", "basic_auth", "labels", "headers"}

// internalKeys are the keys that 'orchctl apply' sets by itself, to separate a project or to run a Compose service
// as Docker would. Those that turn a protection off, such as allow_setuid, are always shown.
var internalKeys = []string{"separated", "image_tmp"}

// setting is a top-level key of a spec, with one line for each of its entries.
type setting struct {
	Key   string   `json:"key"`
	Lines []string `json:"lines"`
}

func readConfiguration(ctx context.Context, s state, r *http.Request) ([]setting, error) {
	spec, err := s.node.client.Spec(ctx, r.PathValue("name"), 0)
	if err != nil {
		return nil, err
	}
	return listSettings(spec)
}

// listSettings returns the limits of a spec and the keys that differ from their defaults, without secrets
// and internal keys.
func listSettings(spec appspec.Spec) (settings []setting, err error) {
	spec, _ = spec.MapSecrets(func(_, _, _ string) (string, error) { return cli.HiddenCredential, nil }) // copies Files
	for i := range spec.Files {
		spec.Files[i].Content, spec.Files[i].Encoding = cli.HiddenCredential, ""
	}

	if spec.Page != "" {
		spec.Page = cli.HiddenCredential
	}
	if spec.Hostname == spec.NameInFile() { // every Compose service gets that
		spec.Hostname = ""
	}

	var root, defaults yaml.Node
	if err := errors.Join(root.Encode(spec),
		defaults.Encode(appspec.Spec{Name: spec.Name}.WithDefaults())); err != nil {
		return nil, errorf("internal", "cannot show the spec of %s: %v", spec.Name, err)
	}

	defaultLines := map[string][]string{}
	for pair := range slices.Chunk(defaults.Content, 2) {
		defaultLines[pair[0].Value] = formatLines(pair[1])
	}
	delete(defaultLines, "resources")

	for pair := range slices.Chunk(root.Content, 2) {
		key := pair[0].Value
		if slices.Contains(internalKeys, key) {
			continue
		}
		if key == "bundles" {
			settings = append(settings, setting{key, formatBundles(spec.Bundles)})
			continue
		}

		lines := slices.DeleteFunc(formatSetting(key, pair[1]), func(line string) bool {
			return slices.Contains(defaultLines[key], line)
		})
		if len(lines) > 0 {
			settings = append(settings, setting{key, lines})
		}
	}

	return settings, nil
}

// formatBundles returns the paths of the uploaded directories, without their digests.
func formatBundles(bundles []appspec.Bundle) (lines []string) {
	for _, b := range bundles {
		line := "target: " + cli.HideCredentials(b.Target)
		if b.Writable {
			line += ", writable: true"
		}
		lines = append(lines, line)
	}
	return lines
}

// formatSetting returns the lines of a top-level key, without the values that may be secret.
func formatSetting(key string, n *yaml.Node) []string {
	if n.Kind != yaml.MappingNode || !slices.Contains(nameOnlyKeys, key) {
		return formatLines(n)
	}
	var names []string
	for pair := range slices.Chunk(n.Content, 2) {
		names = append(names, pair[0].Value)
	}
	return names
}

// formatLines returns a line for each entry of a map or a list of maps, and one line for anything else.
func formatLines(n *yaml.Node) (lines []string) {
	switch {
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			value := strings.Join(formatLines(pair[1]), ", ")
			if pair[1].Kind == yaml.MappingNode {
				value = "{" + value + "}"
			}
			lines = append(lines, pair[0].Value+": "+value)
		}
	case n.Kind == yaml.SequenceNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode:
		for _, item := range n.Content {
			lines = append(lines, strings.Join(formatLines(item), ", "))
		}
	case n.Kind == yaml.SequenceNode:
		var words []string
		for _, item := range n.Content {
			words = append(words, item.Value)
		}
		lines = []string{cli.HideCredentialsInCommand(words)}
	case n.Tag == "!!int" && n.Value == strconv.Itoa(appspec.Unlimited):
		lines = []string{"unlimited"}
	default:
		lines = []string{cli.HideCredentials(n.Value)}
	}

	return lines
}

func asRevisions(w http.ResponseWriter, body []byte) {
	var revisions []api.RevisionInfo
	if err := json.Unmarshal(body, &revisions); err != nil {
		writeError(w, errorf("internal", "cannot read the revisions: %v", err))
		return
	}
	for _, r := range revisions {
		cli.HideCredentialsInChanges(r.Changes)
	}
	writeJSON(w, http.StatusOK, revisions)
}
