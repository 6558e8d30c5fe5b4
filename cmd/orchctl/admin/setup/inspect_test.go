package setup

import (
	"cmp"
	"os"
	"strings"
	"testing"
	"time"

	"orch/agent/cluster/datadir"
)

func TestNodeIDIsTheOneThatOrchdTakes(t *testing.T) {
	const dir = "var/lib/orchd/"
	identity := func(id string) string { return "{\n" + `"cluster_id": "ours", "node_id": "` + id + `"}` }
	for want, state := range map[string]files{
		"was-reset": {dir + "left-a/node.json": identity("was-reset")},
		"n1":        {dir + "left-a/node.json": identity("has-left"), dir + "left-a/node.key": ""},
		"member":    {dir + "left-a/node.json": identity("was-reset"), dir + "node.json": identity("member")},
	} {
		t.Run(want, func(t *testing.T) {
			s := newStandIn(t, "Debian 12", state)
			s.write(files{dir + "left-b/node.json": identity("older")})
			s.must(os.Chtimes(s.root+"/"+dir+"left-b", time.Time{}, time.Now().Add(-time.Hour)))
			m := &machine{target: "admin@n1"}
			m.inspect(t.Context(), "2")
			orchd := cmp.Or(datadir.StoredNodeID(s.root+"/"+dir), m.hostname)
			if m.nodeID() != want || orchd != want {
				t.Errorf("setup assumes %q and orchd takes %q, want %q; problems: %q", m.nodeID(), orchd, want, m.problems)
			}
			if m.isMember() != (want == "member") {
				t.Errorf("isMember = %t, want that only with a node.json", m.isMember())
			}
		})
	}
}

func TestFailedDiskCheckIsReported(t *testing.T) {
	s := newStandIn(t, "Debian 13", files{"broken-df": ""})
	r, err := s.check()
	s.must(err)

	if got := r.machines[0].warnings; len(got) != 1 || !strings.Contains(got[0], "df -Pk") {
		t.Errorf("warnings = %q, want one that names the command", got)
	}
}
