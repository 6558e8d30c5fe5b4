package docker

import (
	"errors"
	"testing"

	"orch/agent/runner/engine"
)

func TestSpecErrorsHaveShortReason(t *testing.T) {
	for text, want := range map[string]string{
		"Error response from daemon: unable to find user web: no matching entries in passwd file": "the image has no user web; use a user that exists in the image, or a numeric ID",
		"Error response from daemon: unable to find group db: no matching entries in group file":  "the image has no group db; use a group that exists in the image, or a numeric ID",
		"error setting rlimits for ready process: error setting rlimit type 7: not permitted":     "ulimits: a limit is higher than this node allows",
	} {
		cause := errors.New(text)
		var got engine.SpecError
		if err := classifyStart(cause); !errors.As(err, &got) || got.Reason() != want || !errors.Is(err, cause) {
			t.Errorf("%s: error = %v, want it wrapped with the reason %q", text, err, want)
		}
	}
}
