package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// RolledBack is the response to a rollback.
type RolledBack struct {
	Service string `json:"service"`
	Left    uint64 `json:"left"`
	To      uint64 `json:"to"`
	// Warning says which protections stay, which volumes and secrets change, and what that means for backups.
	Warning string `json:"warning,omitempty"`
}

// RollbackPlan describes what a rollback would do.
type RollbackPlan struct {
	RolledBack
	Changes []Change `json:"changes"`
	// StopsFirst is set if each container stops before its replacement starts.
	StopsFirst bool `json:"stops_first,omitempty"`
	// NeedsConfirmation is set if volumes or secrets change.
	NeedsConfirmation bool `json:"needs_confirmation,omitempty"`
	// Update describes the rolling update like that of an apply. The plan of a project has none.
	Update *Plan `json:"update,omitempty"`
}

// DescribeRollback resolves the target of a rollback; 0 selects the previous good revision.
func DescribeRollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (RolledBack, error) {
	r, err := describeRollback(v, sv, to, parse)
	r.warnOfRestoredData(sv)
	return r, err
}

// warnOfRestoredData is only for the rollback of a service. That of a project knows which data fit its target.
func (r *RolledBack) warnOfRestoredData(sv fsm.Service) {
	const warning = "the data have been rolled back since, and may lack that revision's migrations"
	if slices.ContainsFunc(sv.Revisions, func(o fsm.Revision) bool { return o.Number > r.To && o.DataRestored }) {
		r.Warning = strings.TrimPrefix(r.Warning+"; "+warning, "; ")
	}
}

func describeRollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (RolledBack, error) {
	if to == 0 {
		target, ok := v.RollbackTarget(sv)
		if !ok {
			since := ""
			if slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool { return r.DataRestored }) {
				since = " since its data was rolled back"
			}
			err := fmt.Errorf("%w: service %s has no good revision%s that differs from the current "+
				"one (%d): choose one from 'orchctl history %[2]s' and pass it with --to",
				fsm.ErrOutOfRange, sv.Name, since, sv.Newest().Number)
			if good, ok := sv.LastGood(); ok {
				err = withAdvice(err, keptProtectionsWarning(v, sv, good))
			}
			return RolledBack{}, err
		}

		to = target.Number
	}

	var warnings []string
	if target, kept := findRevision(sv, to); kept {
		if warning := accessRollbackWarning(v, sv, target, parse); warning != "" {
			warnings = append(warnings, warning)
		}
		after, _ := Try(v, fsm.RollBack{Service: sv.Name, Left: sv.Newest().Number, To: to})
		warnings = append(warnings, backupRollbackWarnings(v, after, target.Spec)...)
		warnings = append(warnings, rollbackRisks(sv.Spec, v.RollbackSpec(sv, target))...)
	}

	return RolledBack{Service: sv.Name, Left: sv.Newest().Number, To: to, Warning: strings.Join(warnings, "; ")}, nil
}

func findRevision(sv fsm.Service, number uint64) (fsm.Revision, bool) {
	if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == number }); i >= 0 {
		return sv.Revisions[i], true
	}
	return fsm.Revision{}, false
}

// Rollback returns what a rollback to a revision would do; 0 selects the previous good one.
func Rollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (RollbackPlan, error) {
	p, err := planRollback(v, sv, to, parse)
	p.warnOfRestoredData(sv)
	return p, err
}

func planRollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (p RollbackPlan, err error) {
	if p.RolledBack, err = describeRollback(v, sv, to, parse); err != nil {
		return p, err
	}
	if _, kept := findRevision(sv, p.To); !kept || p.To == p.Left {
		return p, fmt.Errorf("%w: service %s has no earlier revision %d; run 'orchctl history %[2]s' to list its revisions", ErrBadRequest, sv.Name, to)
	}
	after, err := Try(v, fsm.RollBack{Service: sv.Name, Left: p.Left, To: p.To})
	if err != nil {
		return p, err
	}
	next, _ := after.Service(sv.Name) // it keeps some of the current settings
	p.Update = rollbackUpdate(v, sv, next, parse)
	p.Changes, p.NeedsConfirmation = p.Update.Changes, len(rollbackRisks(sv.Spec, next.Spec)) > 0
	p.StopsFirst = next.Newest().Build != sv.Newest().Build && v.ServiceStopsFirst(next)
	return p, nil
}

// rollbackUpdate returns the plan of applying next's spec and image, corrected for what a rollback does
// differently: it is never rolled back itself, and does not repeat a before command.
func rollbackUpdate(v *fsm.State, sv, next fsm.Service, parse AllowParser) *Plan {
	r := next.Newest()
	image := fsm.Image{ID: r.ImageID, Fingerprint: r.Fingerprint, Digest: r.Digest}
	next.Spec.Source.Marks = r.Marks
	p := Service(v, next.Spec, image, r.Build != sv.Newest().Build, parse)
	p.Revision = r.Number
	p.StartPending = false
	p.AvoidPause = ""
	p.AccessWarnings = bypassWarnings(next.Spec)
	p.Migrates = false
	p.NewImageOnVolume = false
	p.NewImage = false
	p.SetNotes(Notes(v, next.Spec, p, nil))

	if sv.Newest().Retagged(next.Spec, image) { // "rebuilt" or "new digest" would be wrong
		p.Changes[len(p.Changes)-1].Key = "image ID"
	}

	p.Changes = slices.DeleteFunc(p.Changes, func(c Change) bool { return isOverridden(next.Spec, c.Key) })
	for i := range p.Rows {
		if p.Rows[i].Action == "stand-in" {
			p.Rows[i].Reason = "starts first, and serves while the others are replaced"
		}
	}

	if len(next.Spec.Before) > 0 && !next.NeedsBeforeTask() {
		p.Before.Runs, p.Before.Note = false, "does not run again, and what it did for later revisions is not undone"
	}

	return &p
}

// isOverridden reports whether a key is a variable of the file that has no effect because of 'orchctl env set'.
func isOverridden(spec appspec.Spec, key string) bool {
	section, name, _ := strings.Cut(key, ".")
	_, isSet := spec.EnvSet[name]
	return isSet && (section == "env" || section == "secret_env")
}

// rollbackRisks says which data and secrets a service gets back or loses, without any secret's value.
func rollbackRisks(current, target appspec.Spec) (risks []string) {
	from, currentSecrets := dataAndSecrets(current)
	to, targetSecrets := dataAndSecrets(target)
	for _, path := range differingKeys(from, to) {
		risks = append(risks, fmt.Sprintf("%s changes from %s to %s, and no data is copied or deleted",
			path, cmp.Or(from[path], "no volume"), cmp.Or(to[path], "no volume")))
	}
	if names := differingKeys(currentSecrets, targetSecrets); len(names) > 0 {
		risks = append(risks, fmt.Sprintf("these secrets return to their earlier state, even if they were replaced "+
			"because of a leak: %s", strings.Join(names, ", ")))
	}
	return risks
}

// dataAndSecrets returns the volume or host path at each path of a spec's containers, and its sealed values
// by their keys. Equal secrets are sealed alike.
func dataAndSecrets(spec appspec.Spec) (data, secrets map[string]string) {
	data, secrets = map[string]string{}, map[string]string{}
	for _, x := range spec.Volumes {
		data[x.Target] = "volume " + x.Name
	}
	for _, m := range spec.Mounts {
		data[m.Target] = "host path " + m.Source
	}
	_, _ = spec.MapSecrets(func(key, _, value string) (string, error) { // the callback never fails
		if !isOverridden(spec, key) {
			secrets[key] = value
		}
		return value, nil
	})
	return data, secrets
}

// differingKeys returns the keys that have different values in two maps, sorted.
func differingKeys(a, b map[string]string) []string {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool { return a[key] == b[key] })
}
