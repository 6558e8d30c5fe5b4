package statehash

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

func TestImpairmentsNameTheMinority(t *testing.T) {
	// A hash is written as its version, term, index and value, one character each.
	for name, c := range map[string]struct {
		nodes []string
		want  string
	}{
		"equal":                   {[]string{"v15a", "v15a", "v15a"}, ""},
		"one differs":             {[]string{"v15a", "v15b", "v15a"}, "n2"},
		"two of five differ":      {[]string{"v15b", "v15a", "v15a", "v15c", "v15a"}, "n1 n4"},
		"all differ":              {[]string{"v15a", "v15b", "v15c"}, "n1,n2,n3"},
		"a tie":                   {[]string{"v15a", "v15a", "v15b", "v15b"}, "n1,n2,n3,n4"},
		"one abstains":            {[]string{"v15a", "", "v15b"}, "n1,n3"},
		"one skipped the index":   {[]string{"v15a", "v14b", "v15a"}, ""},
		"another version":         {[]string{"v15a", "w15b", "v15a"}, ""},
		"within the rare version": {[]string{"v15a", "v15a", "v15a", "w15b", "w15c"}, "n4,n5"},
		"another term":            {[]string{"v25a", "v15b", "v25a"}, ""},
		"the next is incomplete":  {[]string{"v15a v16c", "v15b", "v15a v16c"}, "n2"},
		"equal again":             {[]string{"v15a v16c", "v15b v16c", "v15a v16c"}, ""},
	} {
		hashes := map[string]NodeHashes{}
		for i, list := range c.nodes {
			id := "n" + string(rune('1'+i))
			for h := range strings.FieldsSeq(list) {
				hash := api.StateHash{Version: h[:1], Term: uint64(h[1]), Index: uint64(h[2]), Hash: h[3:]}
				hashes[id] = NodeHashes{States: append(hashes[id].States, hash)}
			}
		}
		var named []string
		for _, i := range Impairments(hashes) {
			named = append(named, i.Subject)
		}
		if got := strings.Join(named, " "); got != c.want {
			t.Errorf("%s: named %q, want %q", name, got, c.want)
		}
	}
}

func TestImpairmentsNameAWrongMemberList(t *testing.T) {
	// A list is written as its term, first index, last index and hash, one character each.
	for name, c := range map[string]struct {
		nodes []string
		want  string
	}{
		"equal":                       {[]string{"139a", "138a", "159a"}, ""},
		"one differs":                 {[]string{"139a", "138b", "159a"}, "n2"},
		"one differs, and others lag": {[]string{"139a", "138b", "135a", "112c", "112c"}, "n2"},
		"one lags behind a change":    {[]string{"159b", "114a", "159b"}, ""},
		"only one knows of a change":  {[]string{"199b", "118a", "118a"}, ""},
		"an older release":            {[]string{"139a", "", "139a"}, ""},
		"only older releases":         {[]string{"", "", ""}, ""},
		"left out of a recovery":      {[]string{"259b", "139a", "259b"}, ""},
		"a tie":                       {[]string{"139a", "", "139b"}, "n1,n3"},
	} {
		nodes := map[string]NodeHashes{}
		for i, l := range c.nodes {
			var list api.MemberList
			if l != "" {
				list = api.MemberList{Term: uint64(l[0]), First: uint64(l[1]), Last: uint64(l[2]), Hash: l[3:]}
			}
			nodes["n"+string(rune('1'+i))] = NodeHashes{Members: list}
		}

		var named []string
		for _, i := range Impairments(nodes) {
			named = append(named, i.Subject)
		}
		if got := strings.Join(named, " "); got != c.want {
			t.Errorf("%s: named %q, want %q", name, got, c.want)
		}
	}
}

func TestHasherKeepsTheNewestComparedIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, key := NewHasher("v1"), pki.NewSealKey()
		go h.Run(t.Context())
		v := &fsm.State{Level: fsm.IntegrityLevel - 1}
		apply := func(c fsm.Command, want ...uint64) {
			t.Helper()
			next, _, err := fsm.Apply(v, v.Applied+1, 1, 0, c)
			h.Applied(v, next)
			v = next
			synctest.Wait()
			var got []uint64
			for _, hash := range h.Hashes(key) {
				got = append(got, hash.Index)
			}
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("after %T: hashes at %v, %v; want at %v", c, got, err, want)
			}
		}
		apply(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
		apply(fsm.SetLevel{Level: fsm.IntegrityLevel, Seen: 1}, 2)
		apply(fsm.Note{What: "died"}, 2)
		apply(fsm.CompareStates{At: 1}, 2, 4)
		apply(fsm.SetNodeStatus{ID: "n1", Seen: 1, Status: fsm.NodeDead}, 4, 5)
		if h.Hashes(key)[0] == h.Hashes(pki.NewSealKey())[0] || h.Hashes(nil) != nil {
			t.Error("a hash does not depend on the cluster's key")
		}
		h.Restored()
		apply(fsm.Note{What: "died"})
	})
}

func TestLeaderBeginsAComparisonEveryHour(t *testing.T) {
	for name, c := range map[string]struct {
		level, nodes, failures int
		isLeader               bool
		want                   string
	}{
		"leader":          {fsm.IntegrityLevel, 2, 0, true, "1h0m0s 2h0m0s"},
		"failed proposal": {fsm.IntegrityLevel, 2, 1, true, "1h0m30s 2h0m30s"},
		"follower":        {fsm.IntegrityLevel, 2, 0, false, ""},
		"single node":     {fsm.IntegrityLevel, 1, 0, true, ""},
		"lower level":     {fsm.IntegrityLevel - 1, 2, 0, true, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			v := &fsm.State{Level: c.level, Nodes: slices.Repeat([]fsm.Node{{Since: began.UnixMilli()}}, c.nodes)}
			var times []string
			s := Schedule{
				View:     func() *fsm.State { return v },
				IsLeader: func() bool { return c.isLeader },
				Now:      func() int64 { return time.Now().UnixMilli() },
				Logger:   slog.New(slog.DiscardHandler),
				Propose: func(_ context.Context, command fsm.Command) (result any, err error) {
					if c.failures > 0 {
						c.failures--
						return nil, errors.New("no quorum")
					}
					times = append(times, time.Since(began).String())
					v, result, err = fsm.Apply(v, v.Applied+1, 1, 0, command)
					return result, err
				},
			}
			ctx, cancel := context.WithTimeout(t.Context(), 150*time.Minute)
			defer cancel()
			err := s.Run(ctx)
			if got := strings.Join(times, " "); err != nil || got != c.want {
				t.Errorf("%s: comparisons after %q, %v; want after %q", name, got, err, c.want)
			}
		})
	}
}
