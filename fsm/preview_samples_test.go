package fsm

import (
	"time"

	"orch/fsm/appspec"
)

func previewSamples() map[string]Command {
	return map[string]Command{
		"180-put-project-previews": PutProject{Name: "shop", Settings: previewSnapshot().Projects[0].Settings},
		"210-put-preview":          PutPreview{Parent: "shop", Name: "pr-12", Expires: 1_700_604_800_000, By: "ci"},
		"211-remove-preview":       RemovePreview{Parent: "shop", Name: "pr-12", Expired: 1_700_604_800_000, By: "ci"},
		"212-purge-preview":        PurgePreview{Project: "shop-pr-12"},
	}
}

func previewSnapshot() *State {
	settings := PreviewSettings{Domain: "preview.example", Data: true, SharedDatabase: true, Allow: []string{"192.0.2.0/24"},
		BasicAuth: map[string]string{"team": "sealed:00"}, Max: 3, SleepAfter: appspec.Duration(time.Hour)}
	return &State{Level: 18, Applied: 9, Projects: []Project{
		{Name: "shop", Isolated: true, Settings: ProjectSettings{Previews: settings}},
		{Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Expires: 1_700_604_800_000, Removing: true}},
	}}
}
