package plan

import (
	"testing"

	"orch/fsm/appspec"
)

func TestKeepAliveIsAdvisedForNewPumaServices(t *testing.T) {
	for command, want := range map[string]bool{
		"bundle exec puma -C config/puma.rb":     true,
		"./bin/rails server":                     true,
		"rails db:prepare && rails s -b 0.0.0.0": true,
		"bin/rails solid_queue:start":            false,
		"node /srv/puma/index.js":                false,
	} {
		spec := appspec.Spec{Command: []string{"sh", "-c", command}}
		if note := keepAliveNote(spec, Plan{}); (note != "") != want {
			t.Errorf("%s: note = %q, want one: %v", command, note, want)
		}
		if note := keepAliveNote(spec, Plan{Base: 1}); note != "" {
			t.Errorf("%s: note = %q, want none for an existing service", command, note)
		}

		spec.KeepAlive = new(true)
		if note := keepAliveNote(spec, Plan{}); note != "" {
			t.Errorf("%s: note = %q, want none if the key is set", command, note)
		}
	}
}
