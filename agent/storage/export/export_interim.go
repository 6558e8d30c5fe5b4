package export

import (
	"slices"

	"orch/agent/api/plan"
	"orch/fsm"
)

// unexportedRollbacks returns the projects whose rollback with data awaits an export, and the timestamp (ms) of
// the latest such rollback.
func unexportedRollbacks(v *fsm.State) (projects []string, latest int64) {
	for _, h := range v.Histories {
		if rollback, unexported := plan.FindUnexportedRollback(v, h); unexported {
			projects = append(projects, h.Project)
			latest = max(latest, rollback.At)
		}
	}
	return projects, latest
}

// hasRollbackSince reports whether a rollback with data from after a timestamp (ms) awaits an export.
func hasRollbackSince(v *fsm.State, since int64) bool {
	_, latest := unexportedRollbacks(v)
	return latest > since
}

// attachmentKeys returns the keys of the service's bundles, and of its image unless a registry has that.
func (s exportedService) attachmentKeys() (keys []string) {
	for _, b := range s.Spec.Bundles {
		keys = append(keys, b.Digest)
	}
	if key := s.storedImage(); key != "" {
		keys = append(keys, key)
	}
	return keys
}

// missingAttachments returns the keys of the attachments that are not stored.
func (e export) missingAttachments(stored map[string]attachment) map[string]bool {
	missing := map[string]bool{}
	for _, image := range e.Images {
		missing[image.Key] = true
	}
	for _, s := range e.Services {
		for _, b := range s.Spec.Bundles {
			missing[b.Digest] = true
		}
	}

	for key := range stored {
		delete(missing, key)
	}
	return missing
}

// postponedAttachments returns the keys of the attachments that are neither stored nor used by an urgent project.
func (e export) postponedAttachments(stored map[string]attachment, urgent []string) map[string]bool {
	postponed := e.missingAttachments(stored)
	for _, s := range e.Services {
		if !slices.Contains(urgent, s.Spec.Project) {
			continue
		}
		for _, key := range s.attachmentKeys() {
			delete(postponed, key)
		}
	}
	return postponed
}

// interim returns an export that can be stored without the postponed attachments. A project that uses one of them
// stays as the previous export has it, so that a restore can still start it. One key has sealed both exports.
func (e export) interim(previous export, postponed map[string]bool) export {
	var waiting []string
	for _, s := range e.Services {
		isPostponed := slices.ContainsFunc(s.attachmentKeys(), func(key string) bool { return postponed[key] })
		if isPostponed && len(previous.servicesOf(s.Spec.Project)) > 0 {
			waiting = append(waiting, s.Spec.Project)
		}
	}

	e.Projects = takePrevious(e.Projects, previous.Projects, waiting, func(p exportedProject) (string, string) {
		return p.Name, p.Name
	})
	e.Services = takePrevious(e.Services, previous.Services, waiting, func(s exportedService) (string, string) {
		return s.Spec.Project, s.Spec.Name
	})
	e.KeptEnv = takePrevious(e.KeptEnv, previous.KeptEnv, waiting, func(k fsm.KeptEnv) (string, string) {
		return k.Project, k.Project + "/" + k.Service
	})

	e.Volumes = slices.Clone(e.Volumes) // the newer ones stay, because they may have backups
	for _, v := range previous.Volumes {
		isListed := slices.ContainsFunc(e.Volumes, func(other exportedVolume) bool { return other.Key == v.Key })
		if slices.Contains(waiting, v.Project) && !isListed {
			e.Volumes = append(e.Volumes, v)
		}
	}

	e.Images = slices.Clone(e.Images)
	for _, image := range previous.Images {
		isUsed := slices.ContainsFunc(e.Services, func(s exportedService) bool { return s.storedImage() == image.Key })
		isListed := slices.ContainsFunc(e.Images, func(other fsm.KeptImage) bool { return other.Key == image.Key })
		if isUsed && !isListed { // its pushed names now belong to other images
			e.Images = append(e.Images, fsm.KeptImage{Key: image.Key, Name: image.Name})
		}
	}
	return e
}

func (e export) servicesOf(project string) []exportedService {
	return slices.DeleteFunc(slices.Clone(e.Services), func(s exportedService) bool { return s.Spec.Project != project })
}

// takePrevious replaces the entries of some projects with their previous ones, unless another project has taken
// the name since.
func takePrevious[T any](current, previous []T, projects []string, identify func(T) (project, name string)) (list []T) {
	taken := map[string]bool{}
	for _, entry := range current {
		if project, name := identify(entry); !slices.Contains(projects, project) {
			list = append(list, entry)
			taken[name] = true
		}
	}
	for _, entry := range previous {
		if project, name := identify(entry); slices.Contains(projects, project) && !taken[name] {
			list = append(list, entry)
		}
	}
	return list
}
