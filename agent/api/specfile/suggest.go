package specfile

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// maxTypos is the largest edit distance at which an unknown key counts as a misspelling.
const maxTypos = 2

// suggestKey returns a hint for an unknown key: the known key that was probably meant (also
// returned separately), the place where the key belongs, or a list of the valid keys.
func suggestKey(key string, known map[string]int) (hint, suggestion string) {
	if ours, ok := dockerKeyEquivalent(key, known); ok {
		return fmt.Sprintf("did you mean %q?", ours), ours
	}

	if group, nested, dotted := strings.Cut(key, "."); dotted && isPlainKey(nested) { // as the docs' tables name it
		if _, ok := known[group]; ok {
			return fmt.Sprintf("write '%s: {%s: VALUE}'", group, nested), ""
		}
	}

	if _, isTopLevel := known["max_in_flight"]; isTopLevel && key == "in_flight" {
		return "write 'max_in_flight: N' to limit requests, or 'scale: {in_flight: N}' to add containers", ""
	}

	all := slices.Sorted(maps.Keys(known))
	suggestion, distance := Closest(key, all)
	if placement, ok := misplacedKeyHint(key); ok {
		if distance > 1 {
			return placement, ""
		}
		return fmt.Sprintf("did you mean %q? %s", suggestion, placement), suggestion // "host" could be hosts or health.host
	}

	if suggestion != "" {
		return fmt.Sprintf("did you mean %q?", suggestion), suggestion
	}

	return "valid keys are " + strings.Join(all, ", "), ""
}

// isPlainKey reports whether s looks like one of our keys, and is therefore safe to print.
func isPlainKey(s string) bool {
	return s != "" && len(s) <= maxShown && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz_") == ""
}

// publishedPortHint is for an entry of ports in Docker's notation.
const publishedPortHint = "a mapping such as {public: 8080, container: 80}; " +
	"ports publishes TCP ports on every node: to serve HTTP on port 80, set container_port instead"

// dockerKeys maps keys from Docker and Compose to their equivalents in a spec.
var dockerKeys = map[string]string{"ports": "container_port", "replicas": "scale.min", "environment": "env"}

// dockerKeyEquivalent returns the equivalent of a Docker key, which may have one typo, if that
// equivalent belongs in the mapping that has the known keys.
func dockerKeyEquivalent(key string, known map[string]int) (string, bool) {
	docker, distance := Closest(key, slices.Sorted(maps.Keys(dockerKeys)))
	if distance > 1 {
		return "", false
	}
	ours := dockerKeys[docker]
	group, _, _ := strings.Cut(ours, ".")
	_, ok := known[group]
	return ours, ok
}

// Closest returns the known word that is closest to typed, and its edit distance. The word is empty
// if none is close.
func Closest(input string, known []string) (closest string, distance int) {
	distance = maxTypos + 1
	for _, k := range known {
		if d := editDistance(input, k); d < distance && d < len(k) {
			closest, distance = k, d
		}
	}
	return closest, distance
}

// misplacedKeyHint says where a key belongs if it is valid elsewhere in a spec.
func misplacedKeyHint(key string) (string, bool) {
	spec := reflect.TypeFor[appspec.Spec]()
	top := yamlKeys(spec)
	if _, ok := top[key]; ok {
		return fmt.Sprintf("%q belongs at the top level, next to name: (in a Compose file, directly under x-orch)", key), true
	}
	for _, group := range slices.Sorted(maps.Keys(top)) {
		t := spec.Field(top[group]).Type
		if t.Kind() != reflect.Struct {
			continue
		}
		if _, ok := yamlKeys(t)[key]; ok {
			return fmt.Sprintf("%q belongs under %s:", key, group), true
		}
	}
	return "", false
}

// editDistance returns the number of insertions, deletions, substitutions and adjacent
// transpositions that turn a into b (optimal string alignment). It compares bytes; both strings are
// short.
func editDistance(a, b string) int {
	if len(a) > 2*maxShown {
		return len(a)
	}

	var before []int
	last := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}

	for i := range len(a) {
		row := make([]int, len(b)+1)
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			row[j+1] = min(last[j]+cost, last[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}

		before, last = last, row
	}

	return last[len(b)]
}
