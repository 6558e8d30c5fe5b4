package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/distribution/reference"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// outsideServices are the services that an apply does not create or update. To the cluster, a renamed
// service is a new one, and its old self is among these. Only the client knows what a file has.
type outsideServices struct {
	owners api.Owners
	// notInFile names those of the file's projects that have left the file, whether they are pruned or not.
	notInFile []string
	specs     []appspec.Spec         // of those that may be the old self of a service with volumes
	current   map[string]fsm.Service // of the applied services that have such volumes, as they run now
	warnings  map[string][]string    // Result.OtherWriters, by service
}

func (o *outsideServices) read(ctx context.Context, c *api.Client, specs []appspec.Spec, skipped []string) (err error) {
	*o = outsideServices{current: map[string]fsm.Service{}, warnings: map[string][]string{}}
	if o.owners, err = c.Owners(ctx); err != nil || len(specs) == 0 {
		return err
	}

	inFile, projects := namesInFile(specs, skipped), projectsOf(specs)
	for _, name := range slices.Sorted(maps.Keys(o.owners.Services)) {
		hasLeft := slices.Contains(projects, o.owners.Services[name]) && !slices.Contains(inFile, name)
		if hasLeft {
			o.notInFile = append(o.notInFile, name)
		}

		matters := func(volume string) bool {
			return hasLeft || slices.ContainsFunc(specs, func(s appspec.Spec) bool {
				_, ok := s.Volume(volume)
				return ok
			})
		}

		applied := slices.ContainsFunc(specs, func(s appspec.Spec) bool { return s.Name == name })
		if !slices.ContainsFunc(o.owners.Mounts[name], matters) {
			continue
		}

		if spec, err := c.Spec(ctx, name, 0); err == nil && applied {
			o.current[name] = fsm.Service{Spec: spec}
		} else if err == nil {
			o.specs = append(o.specs, spec)
		} else if !errors.Is(err, fsm.ErrNoSuchService) { // it may have been deleted in the meantime
			return fmt.Errorf("service %s: %w", name, err)
		}
	}

	return nil
}

// leaveOut forgets what the file says too about the services that the command does not apply. A mount that has left
// the file still counts, because the stored spec keeps running.
func (o *outsideServices) leaveOut(unselected []appspec.Spec) {
	for _, spec := range unselected {
		o.notInFile = slices.DeleteFunc(o.notInFile, func(name string) bool { return name == spec.Name })

		i := slices.IndexFunc(o.specs, func(s appspec.Spec) bool { return s.Name == spec.Name })
		if i < 0 {
			continue
		}
		o.specs[i].Volumes = slices.DeleteFunc(o.specs[i].Volumes, func(stored appspec.Volume) bool {
			inFile, mounts := spec.Volume(stored.Name)
			return mounts && !inFile.ReadOnly && path.Clean(inFile.Target) == path.Clean(stored.Target)
		})
	}
}

// checkRenames finds the other writers of the volumes that the specs begin to mount, and refuses one
// that looks like the same service. One that the file skips counts too, because --prune keeps it running.
func (a *applier) checkRenames(file specFile, specs []appspec.Spec) (err error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	o := &a.outside
	if err = o.read(ctx, a.client, specs, file.skipped); err != nil {
		return err
	}
	o.leaveOut(file.unselected)

	var directories []string
	for _, name := range file.binds.Volumes {
		directories = append(directories, volumeInCluster(specs, name))
	}

	for _, spec := range specs {
		for _, other := range o.specs {
			warning := secondWriterWarning(o.current[spec.Name], spec, other, directories)
			isPruned := a.prune && slices.Contains(o.notInFile, other.Name)
			isUnselected := slices.Contains(namesInFile(file.unselected, nil), other.Name)
			switch {
			case warning == "" || isPruned || a.projects.findService(other.Name).OnlyForRun:
			case a.share:
				o.warnings[spec.Name] = append(o.warnings[spec.Name], warning)
			case isUnselected:
				err = errors.Join(err, fmt.Errorf("%s. The file takes that mount from %s, so apply that service too. "+
					"If both are meant to write there, pass --share", warning, other.NameInFile()))
			case !sameProgram(spec, other, imageBuilds(file.builds).makes(spec.Image)):
				o.warnings[spec.Name] = append(o.warnings[spec.Name], warning+renameAdvice(spec, other))
			default:
				err = errors.Join(err, fmt.Errorf("%s (--prune does that for all that have left the project's file). "+
					"If both are meant to write there, pass --share", warning+renameAdvice(spec, other)))
			}
		}
	}

	return err
}

// CheckRollback refuses, or warns of, another writer of a volume that a service returns to, as an apply does.
func CheckRollback(ctx context.Context, c *api.Client, p api.RollbackPlan, warnings io.Writer) error {
	if !slices.ContainsFunc(p.Changes, func(c api.Change) bool { return c.Key == "volumes" }) {
		return nil
	}

	var o outsideServices
	spec, err := c.Spec(ctx, p.Service, p.To)
	if err == nil {
		err = o.read(ctx, c, []appspec.Spec{spec}, nil)
	}

	for _, other := range o.specs {
		switch warning := secondWriterWarning(o.current[spec.Name], spec, other, nil); {
		case warning != "" && sameProgram(spec, other, spec.Pull == appspec.PullNever):
			err = errors.Join(err, fmt.Errorf("%s%s. If both are meant to write there, apply the earlier file "+
				"with --share", warning, renameAdvice(spec, other)))
		case warning != "":
			fmt.Fprintln(warnings, "warning:", warning)
		}
	}

	return err
}

// CheckRestoredRenames refuses to restore a service beside itself under a name that it got after the snapshot.
func CheckRestoredRenames(snapshot, cluster *fsm.State) (err error) {
	saved := api.OwnersOf(snapshot).Services
	for _, other := range cluster.Services {
		_, restored := saved[other.Name]
		for _, sv := range snapshot.Services {
			current, _ := cluster.Service(sv.Name)
			warning := secondWriterWarning(current, sv.Spec, other.Spec, nil)
			bothRun := !restored && !other.Removing && !sv.Removing
			if warning != "" && bothRun && sameProgram(sv.Spec, other.Spec, sv.Spec.Pull == appspec.PullNever) {
				err = errors.Join(err, errors.New(warning+renameAdvice(sv.Spec, other.Spec)))
			}
		}
	}
	return err
}

func renameAdvice(spec, other appspec.Spec) string {
	if other.Project != spec.Project && other.Project != "" {
		other.Name += " -p " + other.Project
	}
	return fmt.Sprintf(". If it was renamed, first run 'orchctl service rm %s'", other.Name)
}

// secondWriterWarning describes a single-writer volume that spec, unlike the service's current one, writes
// to at the same path as other, or returns "". The volumes of directories always count.
func secondWriterWarning(current fsm.Service, spec, other appspec.Spec, directories []string) string {
	for _, v := range spec.Volumes {
		theirs, shared := other.Volume(v.Name)
		was, had := current.Spec.Volume(v.Name)
		isNew := !had || current.Removing || was.ReadOnly || path.Clean(was.Target) != path.Clean(v.Target)
		bothWrite := shared && !v.ReadOnly && !theirs.ReadOnly && path.Clean(v.Target) == path.Clean(theirs.Target)
		isCache := theirs.Scope == appspec.ScopeNode || (theirs.Scope == "" && theirs.IfLost == appspec.IfLostBegin)
		single := hasOneWriter(spec, v) || hasOneWriter(other, theirs) || slices.Contains(directories, v.Name)
		if isNew && bothWrite && single && !isCache {
			return fmt.Sprintf("service %s would write to volume %s at %s beside service %s, and two writers corrupt "+
				"most databases", spec.Name, v.Name, v.Target, other.Name)
		}
	}
	return ""
}

// hasOneWriter reports whether a service has at most one container for each directory of a volume.
func hasOneWriter(spec appspec.Spec, v appspec.Volume) bool {
	hasOneContainer := spec.Scale.Max == 1 || spec.Source.DefaultScale
	isPerReplica := v.Scope == appspec.ScopeReplica || (v.Scope == "" && v.IfLost == appspec.IfLostWait)
	return hasOneContainer || isPerReplica
}

// sameProgram reports whether two services have the same image, whatever its tag, or are both built,
// in which case the images are named after the services. A build leaves 'pull: never' in its spec.
func sameProgram(spec, other appspec.Spec, built bool) bool {
	bothBuilt := built && other.Pull == appspec.PullNever
	if spec.Image == other.Image || bothBuilt {
		return true
	}
	ours, ourErr := reference.ParseNormalizedNamed(spec.Image)
	theirs, theirErr := reference.ParseNormalizedNamed(other.Image)
	return ourErr == nil && theirErr == nil && ours.Name() == theirs.Name()
}

// addOutsideServices adds to the plans of specs what the other services mean for them.
func (a *applier) addOutsideServices(file specFile, specs []appspec.Spec, plans []Result) {
	for i, spec := range specs {
		plans[i].OtherWriters = a.outside.warnings[spec.Name]
		if i == 0 && !a.prune && len(a.named) == 0 {
			plans[i].NotInFile = a.outside.notInFile
		}
		for _, other := range a.outside.specs {
			if plans[i].Base == 0 && sameProgram(spec, other, imageBuilds(file.builds).makes(spec.Image)) {
				a.outside.noteEmptyVolumes(plans[i].Volumes, other)
			}
		}
	}
}

// noteEmptyVolumes warns of new volumes that replace those of a service's old self, as anonymous ones do.
func (o outsideServices) noteEmptyVolumes(volumes []api.PlanVolume, old appspec.Spec) {
	for i, v := range volumes {
		j := slices.IndexFunc(old.Volumes, func(theirs appspec.Volume) bool { return theirs.Target == v.Target })
		isNew := len(o.owners.Volumes[v.Name]) == 0 && !v.HasData
		if j >= 0 && isNew && slices.Contains(o.notInFile, old.Name) {
			volumes[i].Warning, volumes[i].Note = true, fmt.Sprintf("the service starts with this empty volume, and "+
				"the data of service %s stays in volume %s", old.Name, old.Volumes[j].Name)
			if v.Warning {
				volumes[i].Note += "; " + v.Note
			}
		}
	}
}
