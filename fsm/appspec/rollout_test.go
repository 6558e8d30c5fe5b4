package appspec

import (
	"strings"
	"testing"
)

func TestMaxErrorsNeedsHTTPResponses(t *testing.T) {
	for _, s := range []Spec{{Protocol: TCP}, {RunOnce: true}} {
		s.Name, s.Image, s.Rollout.MaxErrors = "db", "db:1", "5%"
		if err := s.WithDefaults().Validate(); err == nil || !strings.Contains(err.Error(), "rollout.max_errors: cannot be set") {
			t.Errorf("error = %v, want a refusal of rollout.max_errors", err)
		}
	}
}
