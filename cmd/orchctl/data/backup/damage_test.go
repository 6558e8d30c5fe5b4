package backup_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestBackupNowWaitsUntilADamagedExportIsReadAgain(t *testing.T) {
	for result, want := range map[string]string{`{}`: "<nil>", `{"damage":"still damaged"}`: "still damaged"} {
		t.Run(want, func(t *testing.T) {
			clitest.NewVolumeCluster(t)
			var requests atomic.Int32
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path != "/v1/backup/export" {
					return clitest.RespondAt("/v1/backup", `{"repository":"/r"}`)(w, r)
				}

				if requests.Add(1) <= 2 {
					fmt.Fprint(w, `{"id":"new","checking":true,"check":{"damage":"earlier damage"}}`)
				} else {
					fmt.Fprintf(w, `{"id":"new","check":%s}`, result)
				}
				return true
			})

			out, err := clitest.Run(t, "backup", "now")
			if !strings.Contains(fmt.Sprint(err), want) || strings.Contains(out, "is stored") != (err == nil) {
				t.Errorf("output %q, error %v; want %s", out, err, want)
			}
		})
	}
}
