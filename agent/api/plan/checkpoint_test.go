package plan

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestWhichVolumesGetACheckpoint(t *testing.T) {
	const required, off = appspec.CheckpointRequired, appspec.CheckpointOff
	with := func(b appspec.Backup) appspec.Volume { return appspec.Volume{Backup: &b} }
	plain := with(appspec.Backup{})
	longPause := func(v *fsm.State) {
		v.Backups = []fsm.BackupRecord{{Key: "data", Standby: fsm.StandbyCopy{ID: 1, FreezeMS: 2500}}}
	}
	mountedByBlog := func(b *appspec.Backup) func(*fsm.State) {
		return func(v *fsm.State) {
			spec := shoptest.Spec("blog", "blog", appspec.Volume{Name: "data", Backup: b})
			spec.Project = "blog"
			blog := fsm.Service{Name: "blog", Spec: spec, Revisions: []fsm.Revision{{Spec: spec}}}
			v.Services = append([]fsm.Service{blog}, v.Services...)
		}
	}
	for name, tt := range map[string]struct {
		volume   appspec.Volume
		inFile   string
		edit     func(*fsm.State)
		copied   bool
		skipped  string
		required bool
	}{
		"auto":             {volume: plain, copied: true},
		"required":         {volume: with(appspec.Backup{Checkpoint: required}), copied: true, required: true},
		"off":              {volume: with(appspec.Backup{Checkpoint: off})},
		"off in the file":  {volume: with(appspec.Backup{Checkpoint: required}), inFile: off},
		"auto in the file": {volume: with(appspec.Backup{Checkpoint: off}), inFile: "auto", copied: true},
		"no backup":        {skipped: "needs a backup"},
		"a new backup":     {inFile: required, skipped: "that has been applied", required: true},
		"dump":             {volume: with(appspec.Backup{Dump: []string{"dump"}}), skipped: "without dump"},
		"replica":          {volume: appspec.Volume{Scope: appspec.ScopeReplica}, skipped: "scope: cluster"},
		"node":             {volume: appspec.Volume{Scope: appspec.ScopeNode}},
		"stop":             {volume: with(appspec.Backup{Quiesce: appspec.QuiesceStop}), skipped: "stops containers"},
		"stop, required": {volume: with(appspec.Backup{Quiesce: appspec.QuiesceStop}), inFile: required,
			copied: true, required: true},
		"long pause":           {volume: plain, edit: longPause, skipped: "for 2.5s"},
		"long pause, required": {volume: plain, edit: longPause, inFile: required, copied: true, required: true},
		"shared":               {volume: plain, edit: mountedByBlog(nil), skipped: "another project"},
		"required by another project": {edit: mountedByBlog(&appspec.Backup{Checkpoint: required}),
			skipped: "another project"},
		"no repository": {volume: plain, edit: func(v *fsm.State) { v.BackupRepository = nil }, skipped: "backup init"},
		"preview": {volume: plain, inFile: required, edit: func(v *fsm.State) {
			v.Projects = []fsm.Project{{Name: "shop", Preview: fsm.Preview{Parent: "main", Name: "pr"}}}
		}},
	} {
		tt.volume.Name = "data"
		v, modes := *newShop(t, shoptest.Spec("db", "db:1", tt.volume)).View(), map[string]string{}
		if tt.edit != nil {
			tt.edit(&v)
		}
		if tt.inFile != "" {
			modes["data"] = tt.inFile
		}
		p := CheckpointBefore(&v, "shop", Release{Modes: modes})
		var skipped SkippedVolume
		if len(p.Skipped) > 0 {
			skipped = p.Skipped[0]
		}
		if slices.Contains(p.Volumes, "data") != tt.copied || (p.Required || skipped.Required) != tt.required ||
			(skipped.Name == "") != (tt.skipped == "") || !strings.Contains(skipped.Reason, tt.skipped) {
			t.Errorf("%s: plan = %+v, want copied: %t, skipped: %q, required: %t",
				name, p, tt.copied, tt.skipped, tt.required)
		}
	}
}

func TestWhichUpdatesCallForACheckpoint(t *testing.T) {
	migrating, once := shoptest.Spec("web", "web:1"), shoptest.Spec("migrate", "web:1")
	migrating.Before, once.RunOnce = []string{"migrate"}, true
	db := shoptest.Spec("db", "db:1", appspec.Volume{Name: "data"})
	cache := shoptest.Spec("cache", "cache:1", appspec.Volume{Name: "cache", Scope: appspec.ScopeNode})
	s := newShop(t, db, cache)
	s.Do(fsm.PutService{Spec: migrating})
	s.Succeed("web")
	v := s.View()
	upgraded := func(spec appspec.Spec) appspec.Spec { spec.Image += ".1"; return spec }
	configured := db
	configured.Env = map[string]string{"A": "b"}
	for name, tt := range map[string]struct {
		spec               appspec.Spec
		migrates, newImage bool
	}{
		"a before command that has run": {migrating, false, false},
		"a before command":              {upgraded(migrating), true, false},
		"a one-time service":            {once, true, false},
		"a new image on a volume":       {upgraded(db), false, true},
		"the same image on a volume":    {configured, false, false},
		"a new image on a cache":        {upgraded(cache), false, false},
		"a new volume":                  {shoptest.Spec("new", "new", appspec.Volume{Name: "new"}), false, false},
		"a new service on a volume":     {shoptest.Spec("new", "new", appspec.Volume{Name: "data"}), false, true},
	} {
		p := Service(v, tt.spec, fsm.Image{}, false, parseAllow)
		if p.Migrates != tt.migrates || p.NewImageOnVolume != tt.newImage {
			t.Errorf("%s: Migrates = %t and NewImageOnVolume = %t, want %t and %t",
				name, p.Migrates, p.NewImageOnVolume, tt.migrates, tt.newImage)
		}
	}
}
