package export

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Losses implements server.ClusterRestorer.
func (s *Service) Losses(v *fsm.State) []api.Loss { return lossesOf(v, s.Member.Clock.Now()) }

// lossesOf lists what a restore would not bring back at a time (ms).
func lossesOf(v *fsm.State, now int64) (losses []api.Loss) {
	add := func(project, what, format string, args ...any) {
		if loss := (api.Loss{Project: project, What: what, Lost: fmt.Sprintf(format, args...)}); !slices.Contains(losses, loss) {
			losses = append(losses, loss)
		}
	}

	age := func(at int64) string { return api.FormatAge(time.Duration(max(0, now-at)) * time.Millisecond) }
	const exported = "specs, secrets, images and settings"
	e := exportOf(v)
	switch r := v.BackupRepository; {
	case r == nil:
		return []api.Loss{{What: "everything", Lost: "all: the cluster has no repository"}}
	case v.RepositoryReadOnly():
		return []api.Loss{{What: "everything", Lost: "all changes since the restore"}}
	case !r.Export:
		add("", exported, "all: 'orchctl backup init %s --export' stores them", shellQuote(r.Location))
	case v.Export.ID == "":
		add("", exported, "all: the first export is not stored yet")
	case v.Export.ReadBack.Damage.Count > 0:
		add("", exported, "possibly all: the export was found damaged (docs/troubleshooting.md)")
	case v.Export.Digest != e.digest():
		add("", exported, "the changes of the last %s", age(v.Export.At))
	case v.Export.Failure.Count > 0:
		add("", exported, "possibly some: %s", v.Export.Failure.Reason)
	}

	for _, volume := range e.Volumes {
		key := v.BackupKey(volume.Key)
		b, _ := v.BackupRecord(key)
		switch _, _, declared := v.BackupOwner(key); {
		case b.History.ReadBack.Damage.Count > 0:
			add(volume.Project, "volume "+key, "possibly all data: its backup was found damaged (docs/troubleshooting.md)")
		case b.History.Newest.ID != "" && b.Standby.Dump:
			add(volume.Project, "volume "+key, "the writes of the last %s; the dump has to be loaded", age(b.History.Newest.At))
		case b.History.Newest.ID != "":
			add(volume.Project, "volume "+key, "the writes of the last %s", age(b.History.Newest.At))
		case volume.Empty:
		case declared:
			add(volume.Project, "volume "+key, "all data: its first backup is not stored yet")
		default:
			add(volume.Project, "volume "+volume.name(), "all data: it has no key 'backup'")
		}
	}

	for _, s := range e.Services {
		for _, volume := range s.Spec.Volumes {
			if scope := cmp.Or(volume.Scope, v.ScopeOf(volume)); scope == "" || scope == appspec.ScopeNode {
				add(s.Spec.Project, "volume "+volume.Name, "all data: it has a directory on each node")
			}
		}
		for _, m := range s.Spec.Mounts {
			add(s.Spec.Project, "host path "+m.Source, "all files")
		}
	}

	add("", "users' credentials, previews, logs", "all: a restore never has them")
	return losses
}
