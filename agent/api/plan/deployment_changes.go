package plan

import (
	"slices"
	"strings"

	"orch/fsm"
)

// deploymentChanges describes each revision that a deployment has made, while it and its predecessor are kept.
func deploymentChanges(v *fsm.State, project string, d fsm.Deployment) (changes []string) {
	for _, entry := range d.Services {
		sv, _ := v.Service(entry.Name)
		wasRemoved := entry.Revision == 0 || sv.Spec.Project != project
		if !entry.Changed || wasRemoved {
			continue
		}

		i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == entry.Rollout })
		change := ""
		if entry.Rollout == 1 {
			change = "added"
			if i == 0 { // after a 'down', this is the only record of the version
				_, version := splitImage(sv.Revisions[0].Spec.Image)
				change = "added (tag " + version + ")"
			}
		} else if i > 0 && sv.Revisions[i-1].Number == entry.Rollout-1 {
			change = revisionChange(sv.Revisions[i-1], sv.Revisions[i])
		}

		if change == "" {
			continue
		}

		if entry.Revision != entry.Rollout {
			change += " (undone after a failure)"
		}
		changes = append(changes, oneLine(entry.Name+" "+change))
	}

	return changes
}

// revisionChange names the image if it differs, and the other keys without their values, which may be secret.
func revisionChange(from, to fsm.Revision) string {
	var keys []string
	for _, change := range Diff(from.Spec, to.Spec) {
		key := change.Key
		if end := strings.IndexAny(key, ".["); end >= 0 {
			key = key[:end]
		}
		if key == "env_set" {
			key = "variables"
		}

		if key != "image" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}

	text := imageChange(from, to)
	if len(keys) > 0 {
		text += " (changed " + strings.Join(keys, ", ") + ")"
	}
	return strings.TrimSpace(text)
}

// imageChange returns the part in which two images differ: the name, the tag, or the ID behind the same tag.
func imageChange(from, to fsm.Revision) string {
	image := fsm.Image{ID: to.ImageID, Fingerprint: to.Fingerprint, Digest: to.Digest}
	if from.Spec.Image == to.Spec.Image {
		if !from.Retagged(to.Spec, image) {
			return ""
		}
		change := retagChange(from, image)
		return "image " + change.From + " -> " + change.To
	}

	fromName, fromVersion := splitImage(from.Spec.Image)
	toName, toVersion := splitImage(to.Spec.Image)
	if fromName == toName {
		return fromVersion + " -> " + toVersion
	}

	return fromName + ":" + fromVersion + " -> " + toName + ":" + toVersion
}

// splitImage returns the repository of an image, and its tag with any digest abbreviated.
func splitImage(image string) (name, version string) {
	name, digest, pinned := strings.Cut(image, "@")
	if colon := strings.LastIndex(name, ":"); colon > strings.LastIndex(name, "/") {
		name, version = name[:colon], name[colon+1:]
	}

	if pinned {
		return name, version + "@" + shortImageID(digest)
	}
	if version == "" {
		return name, "latest"
	}

	return name, version
}
