package cli_test

import (
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

func TestServiceThatIsDownIsOneProblem(t *testing.T) {
	s := api.Status{ClusterID: "c1", Services: []api.ServiceStatus{{Name: "web", Desired: 1}},
		Impaired: []api.Impairment{{What: api.ServiceDownImpairment, Subject: "web"}}}
	if got := cli.StatusProblems(s); len(got) != 1 {
		t.Errorf("problems = %q, want one", got)
	}
}
