package apply

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
)

// displayChanges returns the changes in the terms of a file. What the cluster adds to a spec follows
// from the other changes, so it is shown only if there are none.
func displayChanges(changes []api.Change) []api.Change {
	var shown, internal []api.Change
	for _, c := range splitVolumeChanges(changes) {
		top, name, _ := strings.Cut(c.Key, ".")
		other := map[string]string{"env": "secret_env.", "secret_env": "env."}[top]
		moves := other != "" && slices.ContainsFunc(changes, func(x api.Change) bool {
			movesThere := c.To == "" && x.From == ""
			movesHere := c.From == "" && x.To == ""
			return x.Key == other+name && (movesThere || movesHere)
		})

		switch {
		case top == "separated":
			kind, name, _ := strings.Cut(name, ".")
			c.Key = fmt.Sprintf("name of %s %s in the cluster", strings.TrimSuffix(kind, "s"), name)
			internal = append(internal, c)
			continue
		case top == "defaults_level":
			internal = append(internal, api.Change{Key: "defaults", From: "(as before)", To: "(another release's)"})
			continue
		case top == "env_set":
			c.Key = "variable " + name + " (set by command)"
		case moves && c.To == "":
			continue
		case moves && top == "env":
			c.From, c.To = "(secret value)", "(plain value)"
		case moves:
			c.From, c.To = "(plain value)", "(secret value)"
		}

		if from, to := displayValue(c.Key, c.From), displayValue(c.Key, c.To); from != to {
			c.From, c.To = from, to
		}

		shown = append(shown, c)
	}

	if len(shown) == 0 {
		return internal
	}

	return shown
}

// describeFileChange says what happens to the copy of a file or directory, whose content a plan never shows.
func describeFileChange(c api.Change, target string) string {
	switch {
	case c.From == "":
		return "containers get a copy at " + target
	case c.To == "":
		return "the copy at " + target + " is removed"
	}
	return "the copy at " + target + " has new content or permissions"
}

// displayValue writes a JSON list as words, and an object in it as docker's --mount does.
func displayValue(key, value string) string {
	var list []any
	if !strings.HasPrefix(value, "[") || json.Unmarshal([]byte(value), &list) != nil {
		return cli.DisplayValue(value)
	}

	words, separator := make([]string, len(list)), ", "
	commands := []string{"command", "entrypoint", "before", "dump", "verify"}
	if slices.Contains(commands, key[strings.LastIndex(key, ".")+1:]) {
		separator = " "
	}

	for i, item := range list {
		words[i] = fmt.Sprint(item)
		if object, ok := item.(map[string]any); ok {
			var pairs []string
			for _, name := range slices.Sorted(maps.Keys(object)) {
				pairs = append(pairs, fmt.Sprintf("%s=%v", name, object[name]))
			}
			words[i] = strings.Join(pairs, " ")
		} else if words[i] == "" || strings.ContainsAny(words[i], " \t\n\"") {
			words[i] = strconv.Quote(words[i])
		}
	}

	return cmp.Or(strings.Join(words, separator), "(empty)")
}

// splitVolumeChanges replaces the change of the whole list of volumes with one for each volume that is
// added or removed, and one for each key of the others, such as volumes.data.backup.keep.
func splitVolumeChanges(changes []api.Change) []api.Change {
	at := slices.IndexFunc(changes, func(c api.Change) bool { return c.Key == "volumes" })
	var from, to appspec.Spec
	if at < 0 || json.Unmarshal([]byte(cmp.Or(changes[at].From, "[]")), &from.Volumes) != nil ||
		json.Unmarshal([]byte(cmp.Or(changes[at].To, "[]")), &to.Volumes) != nil {
		return changes
	}

	before, after := volumeKeys(from, to), volumeKeys(to, from)
	all := maps.Clone(before)
	maps.Copy(all, after)

	var split []api.Change
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if before[key] != after[key] {
			split = append(split, api.Change{Key: key, From: before[key], To: after[key]})
		}
	}
	if len(split) == 0 {
		split = []api.Change{{Key: "volumes", From: "(old order)", To: "(new order)"}}
	}

	return slices.Concat(changes[:at], split, changes[at+1:])
}

// volumeKeys maps the keys of a spec's volumes to their values. A volume that other lacks has only its path.
func volumeKeys(spec, other appspec.Spec) map[string]string {
	keys := map[string]string{}
	add := func(prefix string, object any) {
		var values map[string]json.RawMessage
		text, _ := json.Marshal(object) // it was read from JSON
		_ = json.Unmarshal(text, &values)
		for key, value := range values {
			keys[prefix+key] = strings.Trim(string(value), `"`)
		}
	}

	for _, v := range spec.Volumes {
		key := "volumes." + v.Name
		if _, inBoth := other.Volume(v.Name); !inBoth {
			keys[key] = v.Target
			continue
		}

		add(key+".", v)
		if v.Backup != nil {
			keys[key+".backup"] = "on"
			add(key+".backup.", v.Backup)
		}
	}

	return keys
}
