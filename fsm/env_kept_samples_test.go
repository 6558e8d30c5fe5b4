package fsm

import "orch/fsm/appspec"

func sampleKeptEnv() KeptEnv {
	return KeptEnv{Project: "shop", Service: "shop-web", NameInFile: "web", Variables: sampleEnvSet(),
		Index: 8, Size: 190}
}

// keptEnvSamples all need IntegrityLevel.
func keptEnvSamples() map[string]Command {
	absent := ServiceEnv{Service: "shop-web", Base: 8, Project: "shop", NameInFile: "web",
		Attachments: map[string]appspec.Attachment{"URL": {Database: "shop", ScopedBy: "ci"}}}
	return map[string]Command{
		"151-set-env-level-20-kept": SetEnv{Request: "r1", Rollback: true, Services: []ServiceEnv{absent}},
		"183-drop-kept-env":         DropKeptEnv{Project: "shop", By: "alice"},
		"184-restore-kept-env":      RestoreKeptEnv{Kept: sampleKeptEnv(), By: "alice"},
	}
}

func keptEnvSnapshot() *State {
	replaced := ReplacedEnv{Service: "shop-web", NameInFile: "web", Earlier: sampleEnvSet(), Added: []string{"MODE"},
		NewPasswordOf: "shop"}
	scoped := map[string]appspec.SetVariable{"URL": {Attachment: appspec.Attachment{ScopedBy: "ci"}}}
	undo := EnvUndo{Project: "shop", Request: "r1", Services: []ReplacedEnv{replaced}, Rollback: true, Size: 300,
		Previous:         []ReplacedEnv{{Earlier: scoped}},
		PreviousRollback: true}
	spec := appspec.Spec{Name: "mail", Project: "shop"}
	mail := Service{Name: "mail", Spec: spec,
		Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, TookKeptEnv: true}}}
	return &State{Level: IntegrityLevel, Applied: 9, Projects: []Project{{Name: "shop"}}, Services: []Service{mail},
		KeptEnv: []KeptEnv{sampleKeptEnv()}, EnvUndos: []EnvUndo{undo}}
}
