package apply

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Backups of earlier releases name no project, so only a restored volume's name hints at its owner.

// restoredChoice is a volume of the file that is either the one with its name, or the separated one.
type restoredChoice struct {
	project, nameInFile, separatedName string
	hasPlain, hasSeparated, isolated   bool     // whether each has been restored; whether new names get the prefix
	rivals                             []string // restored volumes that may be another project's of that name
}

// restoredVolumeName returns the name in the cluster for a volume if a restore has a bearing on it, and
// otherwise "". The name is provisional if it adds to r.undecided.
func (r *nameResolver) restoredVolumeName(nameInFile, project string) string {
	known, plainOwners := r.owners.Separated[project].Volumes, r.ownersOf(kindVolume, nameInFile)
	chosen := r.file.volumeChoices[nameInFile]
	ownsPlain := slices.Contains(plainOwners, project) && !hasValue(known, nameInFile)
	if known[nameInFile] != "" || ownsPlain {
		if current := cmp.Or(known[nameInFile], nameInFile); chosen != "" && chosen != current {
			r.err = errors.Join(r.err, fmt.Errorf("--use-volume %s=%s: project %s already has volume %s for that name: omit the flag", nameInFile, chosen, project, current))
		}
		return ""
	}

	inFile := func(name string) bool { return r.inFile[kindVolume+name] || r.file.ownsVolume(name) }
	unowned := func(name string) bool {
		_, restored := r.owners.Restored[name]
		return restored && len(r.ownersOf(kindVolume, name)) == 0
	}

	c := restoredChoice{
		project: project, nameInFile: nameInFile, hasPlain: unowned(nameInFile), isolated: r.addsPrefix(project),
	}
	mustSeparate := c.isolated || len(plainOwners) > 0
	for attempt := 0; c.separatedName == ""; attempt++ { // as in resolveClash
		name := fsm.SeparatedName(project, nameInFile, attempt)
		restoredForProject := project != "" && r.owners.Restored[name] == project
		hasNoNameInFile := !hasValue(known, name) && !inFile(name)
		switch {
		case !c.isolated && inFile(name):
		case restoredForProject && hasNoNameInFile && mustSeparate:
			return name // a snapshot has given it the project, but no name in the file
		case c.isolated || len(r.ownersOf(kindVolume, name)) == 0:
			c.separatedName, c.hasSeparated = name, unowned(name)
		}
	}

	plainIsAvailable := len(plainOwners) == 0 && (c.hasPlain || !c.isolated)

	// Unless a case below returns such a choice, the usual naming rules decide it.
	isLeftToNaming := chosen == c.separatedName || (chosen == nameInFile && !c.isolated)
	isRestored := c.hasPlain || c.hasSeparated
	switch {
	case chosen == nameInFile && plainIsAvailable:
		return chosen
	case chosen == c.separatedName && !c.isolated:
		return chosen
	case chosen != "" && !isLeftToNaming:
		r.err = errors.Join(r.err, fmt.Errorf("--use-volume %s=%s: expected %s, or %[1]s if no other project has that", nameInFile, chosen, c.separatedName))
		return ""
	case chosen != "" || len(plainOwners) > 0 || !isRestored:
		return ""
	case c.isolated && c.hasSeparated:
		return ""
	}

	for _, name := range slices.Sorted(maps.Keys(r.owners.Restored)) {
		if strings.HasSuffix(name, "-"+nameInFile) && name != c.separatedName && unowned(name) && !inFile(name) {
			c.rivals = append(c.rivals, name)
		}
	}

	r.undecided = append(r.undecided, c)
	return nameInFile
}

// checkKeptName refuses a volume that keeps its name, if the user has chosen another, or if the project's
// restored data have the name that isolation gave them. The service would start without those data.
func (r *nameResolver) checkKeptName(spec appspec.Spec, volume string) {
	restored := r.owners.Separated[spec.Project].Volumes[volume]
	switch chosen := r.file.volumeChoices[volume]; {
	case chosen == volume:
	case chosen != "":
		r.err = errors.Join(r.err, fmt.Errorf("--use-volume %s=%s: service %s means %[1]s by its name in the cluster: write %[2]s in the file instead", volume, chosen, spec.Name))
	case r.owners.Restored[restored] == "", r.isIsolated(spec.Project), r.inFile[kindVolume+restored]:
	case !slices.Contains(r.file.externalVolumes, volume) && !slices.Contains(r.ownersOf(kindVolume, volume), spec.Project):
		r.err = errors.Join(r.err, fmt.Errorf("service %s would not use the restored volume %s, because project %s is not isolated: run 'orchctl project create %[3]s' or 'orchctl project isolate %[3]s' first, or apply with --use-volume %[4]s=%[4]s",
			spec.Name, restored, spec.Project, volume))
	}
}

// chooseRestored adds a decision on each volume to a.useVolumes. It prompts if the owner of restored data
// is in doubt. --yes is no answer, because either choice can start a service on the wrong data.
func (a *applier) chooseRestored(choices []restoredChoice, mode promptMode) error {
	if a.useVolumes == nil {
		a.useVolumes = map[string]string{}
	}

	var unanswered strings.Builder
	for _, c := range choices {
		isChosenByFlag := c.hasSeparated && a.clash.separate // --separate chooses only a volume that was restored
		if a.target().isDisposable() || isChosenByFlag {
			a.useVolumes[c.nameInFile] = c.separatedName
			continue
		}

		question, err := a.describeRestored(c)
		switch {
		case err != nil:
			return err
		case question == "":
			a.useVolumes[c.nameInFile] = c.nameInFile
		case mode == neverPrompt || !a.canPrompt():
			unanswered.WriteString(question)
		default:
			fmt.Fprintf(a.Stderr, "%sType %s or %s; anything else cancels: ", question, c.nameInFile, c.separatedName)
			var answer string
			resume := a.pauseRenewals()
			fmt.Fscanln(a.promptInput(), &answer) // no answer cancels
			resume()
			if answer != c.nameInFile && answer != c.separatedName {
				return errors.New("nothing was done")
			}
			a.useVolumes[c.nameInFile] = answer
		}
	}

	if unanswered.Len() > 0 {
		return fmt.Errorf("%sno service was changed: choose with --use-volume", &unanswered)
	}

	return nil
}

// describeRestored lists the choices, or returns "" if nothing suggests that the volume with the name in
// the file was another project's.
func (a *applier) describeRestored(c restoredChoice) (string, error) {
	plain, separated := "starts empty", "starts empty"
	if c.hasPlain {
		plain = "uses the restored volume " + c.nameInFile
	}
	if len(c.rivals) > 0 {
		plain += fmt.Sprintf(", which is right if this project was the first to use that name; also restored: %s", strings.Join(c.rivals, ", "))
	}

	if c.hasSeparated {
		separated = "uses the restored volume " + c.separatedName + ", which is right if this project was separated or isolated; so does --separate"
	} else if stored, err := a.hasBackups(c.separatedName); err != nil {
		return "", fmt.Errorf("find out whether the restored volume %s is that of project %s: %w; if it is, apply with --use-volume %[1]s=%[1]s", c.nameInFile, c.project, err)
	} else if stored {
		separated += fmt.Sprintf("; but the repository has backups of it, so first run: orchctl volume restore %s -p ''", c.separatedName)
	} else if len(c.rivals) == 0 && !c.isolated {
		return "", nil
	}

	return fmt.Sprintf("the restored backups do not name their project: which volume is %[1]s of project %[2]s?\n  --use-volume %[1]s=%[1]s %[3]s\n  --use-volume %[1]s=%[4]s %[5]s\n",
		c.nameInFile, c.project, plain, c.separatedName, separated), nil
}

// hasBackups reports whether the repository has backups of a volume, or of its first replica.
func (a *applier) hasBackups(volume string) (bool, error) {
	for _, key := range []string{volume, appspec.VolumeKey(volume, 1)} {
		list, err := a.client.VolumeBackups(a.ctx, key) // the node limits the time
		if list.Error != "" {
			err = errors.New(list.Error)
		}
		if err != nil || len(list.Backups) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
