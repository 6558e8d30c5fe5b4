package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// Each error says what to do, and only a valid token reaches the leader.
func TestJoinRequestsAreChecked(t *testing.T) {
	n := newFounder(t, Config{Version: "v1.0", APIAddr: "10.0.0.1:7480"}).Admitter
	n.clock.observe(time.Now().UnixMilli(), liveStamp, time.Now())
	current, err := n.JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(current.Token)
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	digest := digestOf(t, key)
	good := func() api.AdmitRequest {
		return api.AdmitRequest{Node: fsm.Node{ID: "n2", Version: "v1.0"}, Secret: token.Secret[:], Request: request, Now: time.Now().UnixMilli(), Protocol: Protocol, Level: fsm.NewestLevel}
	}
	if _, err := n.checkJoinRequest(good(), digest); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		edit func(*api.AdmitRequest)
		key  string
		want string
	}{
		"a forged token":        {func(q *api.AdmitRequest) { q.Secret = bytes.Repeat([]byte{1}, 16) }, digest, "orchctl token show"},
		"no token":              {func(q *api.AdmitRequest) { q.Secret = nil }, digest, "orchctl token show"},
		"key mismatch":          {func(*api.AdmitRequest) {}, "0000", "does not match the key of the connection"},
		"no request":            {func(q *api.AdmitRequest) { q.Request = nil }, digest, "signing request"},
		"a clock behind":        {func(q *api.AdmitRequest) { q.Now -= 6 * 60_000 }, digest, "timedatectl"},
		"a clock ahead":         {func(q *api.AdmitRequest) { q.Now += 6 * 60_000 }, digest, "timedatectl"},
		"a protocol too new":    {func(q *api.AdmitRequest) { q.Protocol += 2; q.Node.Version = "v9" }, digest, "version v9"},
		"a release too old":     {func(q *api.AdmitRequest) { q.Level = 1 }, digest, "install the release that the other nodes run (v1.0 here)"},
		"an invalid name":       {func(q *api.AdmitRequest) { q.Node.ID = "N 2" }, digest, "--node-id"},
		"a name that is in use": {func(q *api.AdmitRequest) { q.Node.ID = "n1" }, digest, "another --node-id"},
	} {
		q := good()
		c.edit(&q)
		if _, err := n.checkJoinRequest(q, c.key); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	n.clock = newClock(time.Now().Add(-3 * time.Hour)) // cluster time stands still while all machines sleep
	n.clock.observe(time.Now().Add(-3*time.Hour).UnixMilli(), liveStamp, time.Now())
	if _, err := n.checkJoinRequest(good(), digest); err != nil {
		t.Errorf("after a sleep of all machines: %v", err)
	}
	n.identity.UpdateInMemory(func(at *datadir.Identity) { *at = datadir.Identity{} })
	if _, err := n.checkJoinRequest(good(), digest); !errors.Is(err, api.ErrNotMember) {
		t.Errorf("node not in a cluster: %v", err)
	}
	if strings.Contains(fmt.Sprint(n.checkJoinRequest(good(), digest)), current.Token[10:40]) {
		t.Error("an error shows the token")
	}
}
