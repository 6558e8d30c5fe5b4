package apply

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// clashChoice selects how apply resolves names that belong to another project.
type clashChoice struct{ separate, adopt bool }

// nameSpecs returns the specs of a file with their names in the cluster. If a name clashes and no
// flag resolves it, it prompts if mode allows that, and stores the user's decision as that flag.
func (a *applier) nameSpecs(file specFile, mode promptMode) ([]appspec.Spec, error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	owners, err := a.readOwners(ctx)
	if err != nil {
		return nil, err
	}

	file.volumeChoices = a.useVolumes
	file.share, file.newProjects = a.share, a.projects.toIsolate
	named := resolveNames(file, owners, a.clash.adopt)
	if named.err == nil && len(named.undecided) > 0 {
		if err := a.chooseRestored(named.undecided, mode); err != nil {
			return nil, err
		}
		file.volumeChoices = a.useVolumes
		named = resolveNames(file, owners, a.clash.adopt)
	}
	if named.err != nil {
		return nil, named.err
	}

	if len(named.clashes) > 0 && !a.clash.separate && !a.clash.adopt {
		question := describeClashes(named, owners)
		if mode == neverPrompt || !a.canPrompt() {
			return nil, fmt.Errorf("%snothing was done: choose with --separate or --adopt", question)
		}
		if a.clash, err = a.promptForClashChoice(question); err != nil {
			return nil, err
		}
		named = resolveNames(file, owners, a.clash.adopt)
	}

	if a.clash.adopt && named.adoptErr != nil {
		return nil, named.adoptErr
	}
	if a.clash.adopt {
		if err := a.adoptProjects(named.adoptions); err != nil {
			return nil, err
		}
	}

	if a.clash.separate {
		if err := checkSeparable(named, owners); err != nil {
			return nil, err
		}
	}

	for i, spec := range named.specs {
		if first := slices.IndexFunc(named.specs, func(s appspec.Spec) bool { return s.Name == spec.Name }); first < i {
			return nil, fmt.Errorf("services %s and %s would both be called %s in the cluster: rename one of them",
				file.specs[first].Name, file.specs[i].Name, spec.Name)
		}
	}

	if err := a.checkOriginalNames(file, named.specs, owners); err != nil {
		return nil, err
	}

	lines := named.notes
	if !a.target().isDisposable() { // all names of a preview differ, and it adopts nothing
		lines = slices.Concat(lines, describeNames(file, named, owners, a.clash.adopt))
	}

	for _, line := range lines {
		cli.PrintLine(a.Stderr, "%s", line)
	}

	a.ownVolumes, a.projects.adoptedFrom = named.own, named.formerOwners(owners, a.clash.adopt)
	return named.specs, nil
}

// formerOwners returns the projects that the specs take services or volumes from.
func (n namedSpecs) formerOwners(owners api.Owners, adopt bool) (projects []string) {
	for _, spec := range n.specs {
		if owner, exists := owners.Services[spec.Name]; exists && owner != spec.Project {
			projects = append(projects, owner)
		}
	}
	for _, c := range n.clashes {
		if adopt {
			projects = append(projects, c.owners...)
		}
	}
	return projects
}

// options returns what the plan and the apply of the i-th spec have in common. With them, the cluster
// refuses a name that another project has taken since nameSpecs.
func (a *applier) options(specs []appspec.Spec, i int) api.ApplyOptions {
	var own []string
	for _, v := range specs[i].Volumes {
		sharedInFile := mountsInOtherProject(specs, specs[i].Project, v.Name)
		if slices.Contains(a.ownVolumes, v.Name) && !sharedInFile {
			own = append(own, v.Name)
		}
	}
	// For a scoped user, --share only concerns checkRenames. The cluster would refuse its other meaning.
	scoped := a.projects.userIsScoped()
	return api.ApplyOptions{Restart: a.restarts(specs[i].Name), Why: a.why, KeepProject: !a.clash.adopt,
		OwnVolumes: strings.Join(own, ","), Share: a.share && !scoped, NoBuild: a.noBuild,
		ImageKey: a.promotion.keys[specs[i].Image], OpenProject: !a.isIsolated(specs[i].Project),
		Lookups: api.ImageLookups{ID: a.lookups.ID}}
}

func (a *applier) promptForClashChoice(question string) (clashChoice, error) {
	defer a.pauseRenewals()()
	fmt.Fprintf(a.Stderr, "%sType separate or adopt; anything else cancels: ", question)
	var answer string
	_, err := fmt.Fscanln(a.promptInput(), &answer)
	answer = strings.TrimPrefix(answer, "--") // the question names the choices by their flags
	choice := clashChoice{separate: strings.EqualFold(answer, "separate"), adopt: strings.EqualFold(answer, "adopt")}
	if err != nil || choice == (clashChoice{}) {
		return choice, errors.New("nothing was done")
	}
	return choice, nil
}

func (c nameClash) ownerText() string {
	if c.project != "" && slices.Contains(c.owners, c.project) {
		return "a separated " + c.kind + " of this project"
	}
	if c.preview.Parent != "" {
		return c.preview.Describe()
	}
	projects := slices.DeleteFunc(slices.Clone(c.owners), func(p string) bool { return p == "" })
	if len(projects) == 0 {
		return "an application without a project"
	}
	return "project " + strings.Join(projects, " and project ")
}

// describeClashes lists the clashes and what each choice would do.
func describeClashes(named namedSpecs, owners api.Owners) string {
	var text strings.Builder
	var separate []string
	separatedBefore := map[string]bool{}
	text.WriteString("this file uses names that are taken:\n")

	for _, c := range named.clashes {
		fmt.Fprintf(&text, "  %s %s belongs to %s\n", c.kind, c.nameInCluster, c.ownerText())
		separate = append(separate, c.kind+" "+c.separatedName)
		if _, restored := owners.Restored[c.separatedName]; restored && c.kind == kindVolume {
			separate[len(separate)-1] += " with its restored data"
		}

		for _, project := range c.owners {
			if _, isolated := owners.Isolated[project]; isolated && c.preview.Parent == "" {
				separatedBefore[project] = true
			}
		}
		for project, names := range owners.Separated {
			if namesOfKind(names, c.kind)[c.nameInFile] != "" && project != c.project {
				separatedBefore[project] = true
			}
		}
	}

	if err := checkSeparable(named, owners); err != nil {
		fmt.Fprintf(&text, "--separate (a different application): %v\n", err)
	} else {
		fmt.Fprintf(&text, "--separate (a different application): creates %s. Its containers keep using the names in the file\n",
			strings.Join(separate, ", "))
	}

	if named.adoptErr != nil {
		fmt.Fprintf(&text, "--adopt (the same application under a new name): %v\n", named.adoptErr)
	} else if len(named.adoptions) > 0 && named.adoptions[0].isolatedFormer != "" {
		fmt.Fprintf(&text, "--adopt (the same application under a new name): renames project %s to %s, and updates it\n",
			named.adoptions[0].isolatedFormer, named.adoptions[0].project)
	} else {
		text.WriteString("--adopt (the same application under a new name): replaces those services and uses the data in those volumes\n")
	}

	if projects := slices.Sorted(maps.Keys(separatedBefore)); len(projects) > 0 {
		fmt.Fprintf(&text, "if this is project %s, choose neither: pass -p %s, or write 'name: %[2]s' at the top of a Compose file, 'project: %[2]s' in others\n",
			strings.Join(projects, " or "), projects[0])
	}

	return text.String()
}

// checkSeparable returns an error if the clashes cannot be resolved by separating.
func checkSeparable(named namedSpecs, owners api.Owners) error {
	for _, c := range named.clashes {
		switch {
		case c.project == "":
			return fmt.Errorf("service %s has no project to be named after: add 'project: NAME' to it, or rename it", c.nameInFile)
		case owners.Level < fsm.VolumeLevel:
			return fmt.Errorf("separating projects requires state level %d: run 'orchctl upgrade' to see what is missing and 'orchctl upgrade --finish' to raise the level, or rename %s %s in the file",
				fsm.VolumeLevel, c.kind, c.nameInFile)
		}

		// Volumes in native spec files keep their names, so two databases would share one
		// directory.
		for _, spec := range named.specs {
			for _, v := range spec.Volumes {
				if c.kind == kindService && spec.Name == c.separatedName && !spec.Source.Compose && slices.Contains(owners.Mounts[c.nameInCluster], v.Name) {
					return fmt.Errorf("services %s and %s would both write to volume %s: give the volume another name in this file, or isolate the project with 'orchctl project isolate %s'",
						c.nameInCluster, c.separatedName, v.Name, c.project)
				}
			}
		}
	}

	return nil
}

// describeNames lists what is adopted, and which names differ from those in the file.
func describeNames(file specFile, named namedSpecs, owners api.Owners, adopt bool) (lines []string) {
	add := func(format string, args ...any) {
		if line := fmt.Sprintf(format, args...); !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}

	addName := func(kind, project, nameInFile, name string) {
		_, isolated := owners.Isolated[project]
		hasPlainName := slices.ContainsFunc(named.specs, func(s appspec.Spec) bool {
			return s.Project == project && s.Name == s.NameInFile() && slices.Contains(owners.PlainNames, project)
		})
		if isolated && !hasPlainName && name == project+"-"+nameInFile {
			add("the services and volumes of project %s are called %[1]s-NAME in the cluster", project)
			return
		}
		add("%s %s of project %s is called %s in the cluster", kind, nameInFile, project, name)
	}

	for i, spec := range named.specs {
		_, isolated := owners.Isolated[spec.Project]
		known := owners.Separated[spec.Project] // all names of an isolated project differ, so only new ones are listed
		if nameInFile := file.specs[i].Name; nameInFile != spec.Name && (!isolated || known.Services[nameInFile] == "") {
			addName("service", spec.Project, nameInFile, spec.Name)
		}

		for _, nameInFile := range slices.Sorted(maps.Keys(spec.Separated.Volumes)) {
			if !isolated || known.Volumes[nameInFile] == "" {
				addName("volume", spec.Project, nameInFile, spec.Separated.Volumes[nameInFile])
			}
		}
	}

	for _, c := range named.clashes {
		if adopt {
			add("adopting %s %s from %s", c.kind, c.nameInCluster, c.ownerText())
			continue
		}

		for _, other := range slices.Sorted(maps.Keys(owners.Services)) {
			inFile := slices.ContainsFunc(named.specs, func(s appspec.Spec) bool { return s.Name == other })
			if c.kind == kindService && owners.Services[other] == c.project && !inFile {
				add("service %s is not in this file: for it, %s means the other project's service until it is applied again",
					other, c.nameInFile)
			}
		}
	}

	return lines
}
