package apply

import (
	"fmt"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/await"
)

// minFailuresToWarn keeps a stray error of a quiet service from causing a warning.
const minFailuresToWarn = 3

// warnOfFailedRequests names the way back from each version that failed most of its requests, if the old version did
// not. That is no error, because a maintenance page is a valid deployment.
func (a *applier) warnOfFailedRequests(watches []*await.Rollout) {
	for _, w := range watches {
		r := w.Responses()
		if r.New.Failures < minFailuresToWarn || !failedMost(r.New) || failedMost(r.Old) {
			continue
		}

		fmt.Fprintf(a.Stderr, "warning: the new version of %s failed %d of %d requests, and the old one %d of %d\n",
			w.Service, r.New.Failures, r.New.Requests, r.Old.Failures, r.Old.Requests)
		if !a.target().isDisposable() {
			fmt.Fprintf(a.Stderr, "    to return to the old version, run 'orchctl rollback %s'\n", w.Service)
		}
	}
}

func failedMost(v api.VersionResponses) bool { return 2*v.Failures > v.Requests }
