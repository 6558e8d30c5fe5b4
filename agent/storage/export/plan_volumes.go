package export

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// assumedMemoryMiB is what a service without a memory limit counts as, when volumes are spread over the nodes.
const assumedMemoryMiB = 256

// command is how next steps begin. They have the cluster's names, whatever the user's directory is.
const command = "orchctl -p ''"

// usersOf returns the source's services that mount a volume.
func (p *restorePlan) usersOf(name string) (users []exportedService) {
	for _, s := range p.Services {
		if _, mounts := s.Spec.Volume(name); mounts {
			users = append(users, s)
		}
	}
	return users
}

// beginsEmpty reports whether a volume's services have declared that they can do without its data.
func (p *restorePlan) beginsEmpty(name string) bool {
	return !slices.ContainsFunc(p.usersOf(name), func(s exportedService) bool { v, _ := s.Spec.Volume(name); return !v.BeginsEmpty() })
}

// isForeign reports whether this cluster's volume of that name belongs to a project that did not have it.
func (p *restorePlan) isForeign(name string) bool {
	owner, owned := p.before.VolumeOwner(name)
	if !owned {
		return false
	}
	for _, v := range p.Volumes {
		if v.name() != name {
			continue
		}
		// If a backup names no project, data of that name are simply kept.
		if v.Project == owner || (p.hasUnknownOwner(v) && len(p.before.DataLocations(v.Key)) > 0) {
			return false
		}
	}
	return !slices.ContainsFunc(p.allServices, func(s exportedService) bool {
		_, mounts := s.Spec.Volume(name)
		return mounts && s.Spec.Project == owner
	})
}

func (p *restorePlan) hasUnknownOwner(v exportedVolume) bool {
	return p.exported.IsZero() && v.Project == ""
}

// addNewerVolumes adds the volumes that were made after the export, which matters if exports have failed or
// were turned off.
func (p *restorePlan) addNewerVolumes() {
	p.Volumes = slices.Clone(p.Volumes)
	for _, newer := range exportFromBackups(p.backups, p.Cluster).Volumes {
		b := p.backupsOf(newer)[0]
		if b.At.Sub(p.exported) > 2*refreshInterval && !p.exported.IsZero() && !p.stale {
			p.stale = true
			p.warn("the export is older than the backups, so later changes of the specs are missing")
		}

		i := slices.IndexFunc(p.Volumes, func(v exportedVolume) bool { return v.matchesKey(b) })
		switch {
		case !b.At.After(p.exported):
		case i < 0:
			p.Volumes = append(p.Volumes, newer)
		case slices.Contains(p.backupsOf(p.Volumes[i]), b): // the export already leads to it
		case p.Volumes[i].Project == b.Project:
			p.Volumes[i].Series = b.Series
		default:
			p.warn("another project made a volume %s after the export: 'orchctl volume restore %[1]s --from %.8s --as NEW' restores that", b.Key, b.ID)
		}
	}
}

func (p *restorePlan) checkVolumeOwners(spec appspec.Spec) error {
	for _, v := range spec.Volumes {
		if p.isForeign(v.Name) {
			return fmt.Errorf("another project of this cluster has a volume %s", v.Name)
		}
	}
	return nil
}

// expectVolumes records the volumes that must not start empty, each for its own project. It returns those
// that are the source's to fill.
func (p *restorePlan) expectVolumes() map[string]exportedVolume {
	volumes := map[string]exportedVolume{}
	for _, v := range p.Volumes {
		backups := p.backupsOf(v)
		if v.Empty && len(backups) == 0 {
			continue
		}
		if p.isForeign(v.name()) {
			p.lose(v.Project, "volume "+v.Key, "another project of this cluster has that name")
			continue
		}

		volumes[v.Key] = v

		// A record without a project would keep apply from asking whose data these are.
		if _, recorded := p.before.Volume(v.Key); recorded || p.hasUnknownOwner(v) {
			continue
		}

		hasFiles := len(backups) > 0 && !backups[0].Dump
		if !hasFiles && p.beginsEmpty(v.name()) {
			continue
		}

		c := fsm.ExpectVolume{Key: v.Key, Project: v.Project, By: p.by}
		if p.try(c) == nil {
			p.prepare = append(p.prepare, c)
		}
	}

	return volumes
}

// planVolumes restores the volumes that are mounted together on one node, and from one moment if it can.
func (p *restorePlan) planVolumes(volumes map[string]exportedVolume) {
	load := map[string]int64{}
	for _, r := range p.before.Restores { // those of an interrupted command have their nodes
		for _, v := range r.Volumes {
			_ = p.try(fsm.AbortRestore{ID: r.ID})
			if r.Active() && p.try(fsm.ImportVolume{Key: v.Key, Node: r.Node, Incoming: "plan"}) == nil {
				load[r.Node] += assumedMemoryMiB
			}
		}
	}

	var unfilled []exportedVolume
	for _, first := range p.Volumes {
		var group []exportedVolume
		for _, r := range append(p.after.VolumeGroup(first.Key), fsm.VolumeRecord{Key: first.Key}) {
			v, wanted := volumes[r.Key]
			delete(volumes, r.Key)

			current, _ := p.before.Volume(r.Key)
			backups := p.backupsOf(v)
			switch {
			case !wanted:
			case current.Node != "" || len(p.before.DataLocations(v.Key)) > 0:
				load[r.Node] += p.memoryOf(v.name())
				p.keepVolume(v, backups)
			case len(backups) > 0 && !backups[0].Dump:
				group = append(group, v)
			default:
				unfilled = append(unfilled, v)
			}
		}

		if len(group) > 0 {
			p.restoreGroup(group, load)
		}
	}

	for _, v := range unfilled { // last, because they have to join the others of their group
		p.leaveUnfilled(v, load)
	}
}

func (p *restorePlan) keepVolume(v exportedVolume, backups []restic.Snapshot) {
	project := p.project(v.Project)
	project.Kept = append(project.Kept, "volume "+v.Key)
	if len(backups) == 0 {
		return
	}

	b := backups[0]
	p.noteBackup(v, b)

	record, _ := p.before.Volume(v.Key)
	last, known := p.before.LastRestore(v.Key)
	p.noteReturning(v, p.restoredSource(v, last, b))

	var hint dumpHint
	commands := []string{fmt.Sprintf("%s volume restore %s --from %.8s", command, b.Key, b.ID)}
	if b.Dump {
		hint, commands = p.loadDump(v, b)
		if owner, _, _ := p.after.BackupOwner(v.Key); hint == (dumpHint{}) && hasBuiltInHint(owner.Spec) {
			return
		}
	}

	if hint.command != "" {
		commands = []string{hint.command}
	}

	what := fmt.Sprintf("Volume %s was left as it is. %sIf it lacks the data of %s:",
		b.Key, hint.note, b.At.UTC().Format(time.RFC3339))
	step := api.NextStep{What: what, Commands: commands}
	mayLackData := record.FromBackup == 0 || (known && last.Volumes[0].From.At < b.At.UnixMilli())
	if mayLackData && !slices.ContainsFunc(p.reminders, func(s api.NextStep) bool { return s.What == step.What }) {
		p.reminders = append(p.reminders, step)
	}
}

// restoredSource returns the backup from which a restore of this cluster has filled a volume, or else the newest.
func (p *restorePlan) restoredSource(v exportedVolume, r fsm.VolumeRestore, newest restic.Snapshot) restic.Snapshot {
	for _, b := range p.backups {
		isSource := func(restored fsm.RestoredVolume) bool { return restored.From.Backup == b.ID }
		if r.Phase == fsm.RestoreDone && p.belongsTo(v, b) && slices.ContainsFunc(r.Volumes, isSource) {
			return b
		}
	}
	return newest
}

// loadDump returns the restore_hint for a dump, if there is one, and the general commands that load it.
func (p *restorePlan) loadDump(v exportedVolume, b restic.Snapshot) (hint dumpHint, commands []string) {
	write := fmt.Sprintf("%s volume restore %s --from %.8s --stdout", command, b.Key, b.ID)
	owner, declared, ok := p.after.BackupOwner(v.Key)
	if !ok {
		return dumpHint{}, []string{write}
	}
	return newDumpHint(owner.Spec, declared.Backup.RestoreHint, b.ID[:restic.ShortID]), []string{
		fmt.Sprintf("%s | %s exec -i %s -- YOUR-DATABASE-CLIENT", write, command, owner.Name),
		fmt.Sprintf("%s volume backup %s", command, b.Key), // this cluster's first dump is of the empty database
	}
}

// noteRestoredBackup notes a backup from which the data of a volume return. It lowers the project's
// Data time to that of the oldest such backup.
func (p *restorePlan) noteRestoredBackup(v exportedVolume, b restic.Snapshot) {
	if project := p.project(v.Project); project.Data.IsZero() || b.At.Before(project.Data) {
		project.Data = b.At
	}
	p.noteReturning(v, b)
	p.noteBackup(v, b)
}

// noteBackup notes a backup's time, and verifies it in a rehearsal.
func (p *restorePlan) noteBackup(v exportedVolume, b restic.Snapshot) {
	if b.At.After(p.report.At) {
		p.report.At = b.At
	}
	if owner, _, _ := p.after.BackupOwner(b.Key); p.request.Rehearse && owner.Spec.Verifies(b.Key) && !slices.Contains(p.verify, restoreSource(b)) {
		p.verify = append(p.verify, restoreSource(b))
	} else if p.request.Rehearse && b.Dump && !owner.Spec.Verifies(b.Key) {
		p.problem(v.Project, "the dump of %s is not tested, because it has no backup.verify", b.Key)
	}
}

func (p *restorePlan) restoreGroup(group []exportedVolume, load map[string]int64) {
	backups, together := p.chooseBackups(group)
	c := fsm.BeginRestore{By: p.by}
	for _, b := range backups {
		c.Volumes = append(c.Volumes, fsm.RestoredVolume{Key: b.Key, From: restoreSource(b)})
	}

	var err error
	if active, ok := p.before.RestoreOf(group[0].Key); ok { // an interrupted command has begun it
		c.Node = active.Node
	} else {
		c.Node, err = p.placeVolumes(c.Volumes, load)
	}

	for i, v := range group {
		if err != nil {
			p.problem(v.Project, "volume %s has no node yet: %v", v.Key, err)
			for _, s := range p.usersOf(v.name()) {
				p.holdPending(s.Spec.Name, "volume %s has no node: add or label one, and repeat this command", v.Key)
			}
			continue
		}

		if !together && !p.exported.IsZero() {
			p.problem(v.Project, "volume %s has no backup from the same moment as the others that its service mounts", v.Key)
		}

		project := p.project(v.Project)
		project.Volumes = append(project.Volumes, v.Key)
		p.noteRestoredBackup(v, backups[i])
	}
	if err == nil {
		p.restores = append(p.restores, c)
	}
}

// chooseBackups returns the newest backups that were made in one pause, or else the newest of each volume.
func (p *restorePlan) chooseBackups(group []exportedVolume) (chosen []restic.Snapshot, together bool) {
	var lists [][]restic.Snapshot
	for _, v := range group {
		lists = append(lists, p.backupsOf(v))
	}

	for _, candidate := range lists[0] {
		chosen = nil
		for _, list := range lists {
			if i := slices.IndexFunc(list, func(b restic.Snapshot) bool { return b.Copy == candidate.Copy && !b.Dump }); i >= 0 {
				chosen = append(chosen, list[i])
			}
		}
		if len(chosen) == len(group) && !slices.ContainsFunc(lists, func(list []restic.Snapshot) bool { return list[0].At.Sub(candidate.At) > p.maxSetback(list[0].Key) }) {
			return chosen, true
		}
	}

	chosen = nil
	for _, list := range lists {
		chosen = append(chosen, list[0])
	}

	return chosen, len(group) == 1
}

// maxSetback keeps a volume whose backups have failed or ended from taking the others back to its time.
func (p *restorePlan) maxSetback(key string) time.Duration {
	_, v, _ := p.after.BackupOwner(key)
	return 2 * cmp.Or(v.Backup, &appspec.Backup{}).Interval()
}

// placeVolumes gives volumes to the node that fits and whose volumes' services need the least memory.
func (p *restorePlan) placeVolumes(volumes []fsm.RestoredVolume, load map[string]int64) (string, error) {
	var refusal error
	for _, n := range slices.SortedStableFunc(slices.Values(p.after.Nodes), func(a, b fsm.Node) int { return cmp.Compare(load[a.ID], load[b.ID]) }) {
		if err := p.after.CheckRestoreNode(volumes, n.ID); err != nil {
			refusal = cmp.Or(refusal, err)
			continue
		}
		for _, v := range volumes {
			if err := p.try(fsm.ImportVolume{Key: v.Key, Node: n.ID, Incoming: "plan"}); err != nil {
				return "", err
			}
		}
		load[n.ID] += p.memoryOf(fsm.VolumeRecord{Key: volumes[0].Key}.Name())
		return n.ID, nil
	}
	return "", refusal
}

func (p *restorePlan) memoryOf(volume string) (sum int64) {
	for _, s := range p.usersOf(volume) {
		sum += cmp.Or(max(0, s.Spec.Resources.MemoryMiB), assumedMemoryMiB)
	}
	return max(sum, 1)
}

// leaveUnfilled holds the services of a volume that has no backup, or only a dump.
func (p *restorePlan) leaveUnfilled(v exportedVolume, load map[string]int64) {
	backups, users := p.backupsOf(v), p.usersOf(v.name())
	reason := fmt.Sprintf("volume %s has no backup", v.name())
	var hint dumpHint
	var loadDump []string
	if len(backups) > 0 {
		p.noteRestoredBackup(v, backups[0])
		reason = fmt.Sprintf("volume %s exists only as a dump", v.name())
		hint, loadDump = p.loadDump(v, backups[0])
	} else if slices.ContainsFunc(p.backups, func(b restic.Snapshot) bool { return b.Key == v.Key || b.Key == v.name() }) {
		reason += fmt.Sprintf(" of this cluster ('orchctl volume backups %s' lists others)", v.Key)
	}

	_, _, declared := p.after.BackupOwner(v.Key)
	hasData := func(r fsm.VolumeRecord) bool { return r.Name() == v.name() && r.Node != "" } // another replica
	switch {
	case len(users) == 0 && loadDump != nil:
		p.problem(v.Project, "%s, which this command writes out: %s", reason, loadDump[0])
		return
	case len(users) == 0:
		p.problem(v.Project, "%s", reason)
		return
	case loadDump == nil && p.beginsEmpty(v.name()) && (!declared || slices.ContainsFunc(p.after.Volumes, hasData)):
		p.problem(v.Project, "%s, and starts empty", reason)
		return
	}

	var abandon []string
	if !p.beginsEmpty(v.name()) {
		node, _ := p.placeVolumes([]fsm.RestoredVolume{{Key: v.Key}}, load) // the command reports why there is none
		abandon = []string{fmt.Sprintf("%s volume move %s %s --abandon-data", command, v.Key, cmp.Or(node, "NODE"))}
	}

	for _, s := range users {
		h := p.holdForUser(s.Spec.Name, "%s", reason)
		h.first, abandon = append(h.first, abandon...), nil
		if owner, _, _ := p.after.BackupOwner(v.Key); loadDump != nil && cmp.Or(owner.Name, s.Spec.Name) == s.Spec.Name && !slices.Contains(h.then, loadDump[0]) {
			h.hint, h.then = cmp.Or(h.hint, hint), append(h.then, loadDump...)
		}
	}
}
