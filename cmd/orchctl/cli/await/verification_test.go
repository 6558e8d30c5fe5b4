package await

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
)

func TestOnlyAVerificationAfterTheRequestCounts(t *testing.T) {
	requested := []api.VerificationInfo{{Volume: "db.1", Index: 10}, {Volume: "db.2", Index: 10}}
	passed := api.VerificationInfo{Volume: "db.1", Ended: 12}
	for _, c := range []struct {
		second api.VerificationInfo
		want   string
	}{
		{api.VerificationInfo{Volume: "db.2", Ended: 9}, "pending: the verification of db.2 has not started"},
		{api.VerificationInfo{Volume: "db.2", Ended: 9, Failure: "old", Node: "n3"},
			"pending: db.2 is being verified on n3"},
		{api.VerificationInfo{Volume: "db.2", Ended: 13, Failure: "corrupt"}, "error: db.2: corrupt"},
		{api.VerificationInfo{Volume: "db.2", Ended: 13}, "pending: , error: <nil>"},
		{api.VerificationInfo{}, "error: db.2 was removed meanwhile"},
	} {
		pending, err := checkVerifications(requested, []api.VerificationInfo{passed, c.second})
		if got := fmt.Sprintf("pending: %s, error: %v", pending, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q, want %q", c.second, got, c.want)
		}
	}
}

func TestAFailedVerificationEndsTheWaitForOtherReplicas(t *testing.T) {
	requested := []api.VerificationInfo{{Volume: "db.1", Index: 10}, {Volume: "db.2", Index: 10}}
	list := []api.VerificationInfo{{Volume: "db.1"}, {Volume: "db.2", Ended: 13, Failure: "corrupt"}}
	if _, err := checkVerifications(requested, list); err == nil {
		t.Error("the wait goes on after db.2 has failed")
	}
}
