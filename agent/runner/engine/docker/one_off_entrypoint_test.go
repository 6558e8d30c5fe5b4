package docker

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/runner/engine"
)

func TestCommandDoesNotGetItsEntrypointTwice(t *testing.T) {
	for _, tt := range []struct{ image, own, command, wantEntrypoint, wantCommand string }{
		{"/entry", "", "migrate", "", "migrate"},
		{"/entry", "", "/entry migrate", "/entry", "migrate"},
		{"/entry", "", "/entry", "/entry", ""}, // without the entrypoint, Docker would add the image's command
		{"sh /entry", "", "sh -c true", "", "sh -c true"},
		{"sh /entry", "", "sh", "", "sh"},
		{"/entry", "/own", "/own migrate", "/own", "migrate"},
		{"/entry", "/own", "/entry migrate", "/own", "/entry migrate"},
		{"", "", "migrate", "", "migrate"},
	} {
		image := imageConfig{entrypoint: strings.Fields(tt.image)}
		s := engine.Spec{Entrypoint: strings.Fields(tt.own), Command: strings.Fields(tt.command)}
		if got := withEntrypointOnce(s, image); !slices.Equal(got.Command, s.Command) {
			t.Errorf("%+v: a service's own command became %q", tt, got.Command)
		}

		s.MayRepeatEntrypoint = true
		got := withEntrypointOnce(s, image)
		if strings.Join(got.Entrypoint, " ") != tt.wantEntrypoint || strings.Join(got.Command, " ") != tt.wantCommand {
			t.Errorf("%+v: entrypoint = %q, command = %q", tt, got.Entrypoint, got.Command)
		}
	}
}
