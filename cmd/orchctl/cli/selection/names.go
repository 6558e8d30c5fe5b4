package selection

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Target is what a name that the user typed means.
type Target struct {
	Name string // in the cluster
	// Inside is set if the chosen project has decided the name.
	Inside bool
	// Warning is set if the user may have meant something else.
	Warning string
	// outside is set if the name looks like one of the directory's project, but leads out of it.
	outside *outsideName
	// InCopy is set if the name leads to what looks like another copy of the chosen project.
	InCopy bool
	// Absent is set if the service does not exist, and the command's rule accepts that.
	Absent bool
}

// Service returns the service that a name means.
func (p Project) Service(name string) (Target, error) {
	own := p.ownService(name)
	owner, _ := p.find(func(other api.ProjectInfo) bool { return hasService(other, name) })
	defined := p.File.Services[strings.ToLower(name)] != "" || p.File.Fault != nil
	isAlias := slices.Contains(own.Aliases, strings.ToLower(name)) && p.File.Services[own.NameInFile] != ""
	meansOwn := p.Strict || defined || isAlias || own.Name == name
	switch {
	case own.Name != "" && meansOwn:
		return p.inside(own.Name), nil
	case p.Strict && owner.Name != "":
		return Target{}, fmt.Errorf("service %s belongs to project %s, not to %s (%s): to use it, pass -p %[2]s", name, owner.Name, p.Name, p.Origin)
	case p.Strict:
		return Target{}, fmt.Errorf("%w: %q in project %s (%s); run 'orchctl ls -p %[3]s' to list its services", fsm.ErrNoSuchService, name, p.Name, p.Origin)
	case owner.Name == "" && p.previewWith(name) != "":
		return Target{}, fmt.Errorf("%w: %q; name its preview's project, as in '-p %s'; 'orchctl project ls' lists them", fsm.ErrNoSuchService, name, p.previewWith(name))
	case defined || own.Name != "":
		return p.outside("service", name, own.Name, owner)
	case slices.ContainsFunc(owner.Services, func(s api.ProjectService) bool { return s.NameInFile == name }):
		return p.foreign("service", name, owner), nil
	}

	return Target{Name: name}, nil
}

// ownService finds a service by its name in the file, else by its name in the cluster, else by an alias.
func (p Project) ownService(name string) api.ProjectService {
	name = strings.ToLower(name)
	for _, matches := range []func(api.ProjectService) bool{
		func(s api.ProjectService) bool { return s.NameInFile == name && !s.Removing },
		func(s api.ProjectService) bool { return s.NameInFile == name || s.Name == name },
		func(s api.ProjectService) bool { return slices.Contains(s.Aliases, name) },
		func(s api.ProjectService) bool { return s.NameInFile == p.File.Services[name] },
	} {
		if i := slices.IndexFunc(p.Services, matches); i >= 0 {
			return p.Services[i]
		}
	}
	return api.ProjectService{}
}

// generatedSuffixRE matches the hash in the name of a volume for a directory, an anonymous mount or an image's VOLUME.
var generatedSuffixRE = regexp.MustCompile(`-[0-9a-f]{6}$`)

// GeneratedVolumes returns the project's volumes whose names are this name with a hash, as for a directory.
func (p Project) GeneratedVolumes(name string) (names []string) {
	isGenerated := func(volume string) bool {
		return volume != name && generatedSuffixRE.ReplaceAllString(volume, "") == name
	}
	for _, v := range p.Volumes {
		if isGenerated(v.Name) || isGenerated(v.NameInFile) {
			names = append(names, v.Name)
		}
	}
	return names
}

// Volume returns the volume that a name means. A name that the file does not list still means the project's volume
// if no other has it, or if it was generated for a mount that is in use, and the other is out of reach.
func (p Project) Volume(ctx context.Context, c *api.Client, name string) (Target, error) {
	inFile := cmp.Or(p.File.Volumes[name], strings.ReplaceAll(name, "_", "-"))
	// In an isolated project, a name of the file is never another of its volumes' name in the cluster.
	getsPrefix := p.Isolated && !p.PlainNames && p.File.Volumes[name] != "" && !p.File.External[inFile]

	var own string
	for _, v := range p.Volumes {
		switch {
		case v.NameInFile == inFile: // the last such match wins, also over a name in the cluster
			own = v.Name
		case own == "" && v.Name == name && !getsPrefix:
			own = v.Name
		}
	}

	owner, _ := p.find(func(other api.ProjectInfo) bool { return hasVolume(other, name) })
	defined := p.File.Volumes[name] != "" || p.File.Fault != nil
	switch {
	case own != "" && (p.Strict || defined || own == name):
		return p.inside(own), nil
	case p.Strict:
		return p.absentVolume(ctx, c, inFile)
	case p.File.External[inFile]:
		return Target{Name: name}, nil
	}

	if own != "" {
		volumes, err := c.Volumes(ctx, cli.WithoutSizes)
		if err != nil {
			return Target{}, err
		}

		isOthersName := owner.Name != "" ||
			slices.ContainsFunc(volumes, func(v api.VolumeInfo) bool { return v.Matches(name) })
		isMounted := slices.ContainsFunc(volumes, func(v api.VolumeInfo) bool { return v.Matches(own) && len(v.Users) > 0 })
		isGenerated := isMounted && generatedSuffixRE.MatchString(name)
		isolated := p.Isolated || owner.Isolated // between open projects, scripts rely on the name in the cluster
		if !isOthersName || (isGenerated && isolated) {
			return p.inside(own), nil
		}
	}

	mayMeanOtherVolume := defined && (owner.Name != "" || p.Isolated)
	if own != "" || mayMeanOtherVolume {
		return p.outside("volume", name, own, owner)
	}
	if slices.ContainsFunc(owner.Volumes, func(v api.ProjectVolume) bool { return v.NameInFile == name }) {
		return p.foreign("volume", name, owner), nil
	}

	return Target{Name: name}, nil
}

// absentVolume names a volume that the project does not have, which can still be imported or have backups.
func (p Project) absentVolume(ctx context.Context, c *api.Client, name string) (Target, error) {
	prefixed := fsm.SeparatedName(p.Name, name, 0)
	short, hasPrefix := strings.CutPrefix(name, fsm.SeparatedName(p.Name, "", 0))
	switch {
	case !p.Isolated || p.PlainNames || p.File.External[name]:
	case p.File.Volumes[name] != "" || !hasPrefix:
		name = prefixed
	case p.File.Volumes[short] == "":
		return Target{}, fmt.Errorf("project %s has no volume %s, which could mean %[2]s or %s in the cluster: run this in the directory of its Compose file, or pass -p '' and one of these names",
			p.Name, name, prefixed)
	}

	if owner, taken := p.find(func(other api.ProjectInfo) bool { return hasVolume(other, name) }); taken {
		return Target{}, fmt.Errorf("volume %s belongs to project %s, not to %s (%s): to use it, pass -p %[2]s", name, owner.Name, p.Name, p.Origin)
	}

	list, err := c.Volumes(ctx, cli.WithoutSizes)
	if slices.ContainsFunc(list, func(v api.VolumeInfo) bool { return v.Matches(name) && (!p.Isolated || len(v.Users) > 0) }) {
		err = fmt.Errorf("volume %s does not belong to project %s (%s): to use it, pass -p ''", name, p.Name, p.Origin)
	}

	return p.inside(name), err
}

func (p Project) inside(name string) Target {
	t := Target{Name: name, Inside: true}
	if !p.Strict && p.File.Fault != nil {
		t.Warning = fmt.Sprintf("%s; using %s of project %s", p.describeFault(), name, p.Name)
	}
	return t
}

func (p Project) describeFault() string {
	first, _, _ := strings.Cut(p.File.Fault.Error(), "\n")
	return fmt.Sprintf("cannot read the Compose file (%s)", first)
}

// outside handles a name that looks like one of the directory's project, but has its meaning in the
// cluster. own is the project's service or volume of that name, if the file no longer defines it.
func (p Project) outside(kind, name, own string, owner api.ProjectInfo) (Target, error) {
	if p.collision != nil {
		return Target{}, p.collision
	}

	reason := fmt.Sprintf("project %s (%s) has no %s %s", p.Name, p.Origin, kind, name)
	switch {
	case own != "":
		reason = fmt.Sprintf("%s does not define %s, which is called %s in project %s", p.File.File, name, own, p.Name)
	case p.File.Fault != nil:
		reason = p.describeFault()
	case !p.Exists && owner.Name == "":
		return Target{Name: name}, nil
	}

	meaning := fmt.Sprintf("the cluster's %s %s", kind, name)
	if owner.Name != "" {
		meaning = fmt.Sprintf("%s %s of project %s", kind, name, owner.Name)
	}

	outside := &outsideName{reason: reason, meaning: meaning, owner: owner.Name}
	for _, project := range []api.ProjectInfo{p.ProjectInfo, owner} {
		if project.Isolated {
			return Target{}, outside.refusal("project " + project.Name + " is isolated")
		}
	}

	if owner.Name == "" && own == "" && p.File.Fault == nil {
		outside = nil // the file's own service, which was applied before it had a project
	}

	inCopy := slices.ContainsFunc(owner.Services, func(s api.ProjectService) bool { return p.ownService(s.NameInFile).Name != "" })
	warning := fmt.Sprintf("%s; using %s (choose the project with -p)", reason, meaning)
	return Target{Name: name, InCopy: inCopy, Warning: warning, outside: outside}, nil
}

// Complete returns what to offer for a service or a volume, given the names in the cluster.
func (p Project) Complete(inCluster []string, volumes bool) (names []string) {
	if !p.Strict {
		names = inCluster
	}
	for _, s := range p.Services {
		if !volumes && (p.Strict || p.File.Services[s.NameInFile] != "") {
			names = append(names, s.NameInFile)
		}
	}
	for _, v := range p.Volumes {
		if volumes && (p.Strict || p.File.Volumes[v.NameInFile] != "") {
			names = append(names, v.NameInFile)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
