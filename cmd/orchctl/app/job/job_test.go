package job_test

import (
	"net/http"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestJobRunFailsIfItsRequestIsGone(t *testing.T) {
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return clitest.RespondAt("/v1/services/db/jobs/report/runs", `{"request":"r1"}`)(w, r) || clitest.RespondAt("/v1/jobs", `[{"name":"report"}]`)(w, r)
	})
	clitest.WantRejected(t, "job run db/report --wait 30s", "the request is gone")
}
