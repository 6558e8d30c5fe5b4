package backup_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

func TestOpenRefusesInvalidArguments(t *testing.T) {
	clitest.ServeShop(t)
	for args, want := range map[string]string{
		"--from cp-1 --at 2h": "give one of them",
		"--from=":             "expected the ID",
		"--at=":               "expected a time",
		"--at soon":           `--at "soon"`,
		"--at 2999-01-01":     "in the future",
		"--keep 25h":          "expected 1s to 24h",
		"--keep 0":            "expected 1s to 24h",
		"none":                "no such service",
	} {
		clitest.WantRejected(t, "backup open -p shop "+args, want)
	}
}

// The responses are those of TestOpeningReportsALostNodeAndAFailedRestore in package api.
func TestOpenEndsAndRemovesTheCopyWhenItsNodeIsLost(t *testing.T) {
	clitest.ServeShop(t)
	var removed atomic.Bool
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/keep"):
			fmt.Fprintf(w, `{"state":%q,"cause":"node n2 is down"}`, api.StateUnplaced)
		case strings.Contains(path, "/opened-backups/"):
			fmt.Fprint(w, `{"project":"shop-b","node":"n2"}`)
		case path == "/v1/projects/shop-b/data":
			fmt.Fprint(w, `{"pending":"restoring 600B"}`)
		case r.Method == http.MethodDelete && strings.HasPrefix(path, "/v1/projects/shop/previews/backup-"):
			removed.Store(true)
			fmt.Fprint(w, `{}`)
		default:
			return false
		}
		return true
	})
	_, err := clitest.Run(t, "backup", "open", "-p", "shop")
	clitest.WantError(t, err, "node n2 is down", "the backup was not opened")
	if !removed.Load() {
		t.Error("the command has not removed the copy")
	}
}
