package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/scripts/testkit/testutil"
)

// Running the reset on one node too many must lose nothing.
func TestResetStateNeedsALeader(t *testing.T) {
	testutil.SlowTier(t)
	all := startCluster(t, "n1", "n2", "n3")
	damaged := all[2]
	damaged.stop()
	all[1].stop()
	identity := filepath.Join(damaged.cfg.DataDir, datadir.IdentityFile)
	if _, _, err := ResetState(t.Context(), damaged.cfg); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("reset without a quorum: error = %v, want a refusal", err)
	}
	if _, err := os.Stat(identity); err != nil {
		t.Error(err)
	}
	all[1].start()
	backupDir, via, err := ResetState(t.Context(), damaged.cfg)
	if err != nil || via != all[0].cfg.APIAddr && via != all[1].cfg.APIAddr {
		t.Fatalf("via = %q, error = %v; want the address of n1 or n2", via, err)
	}
	if _, err := os.Stat(filepath.Join(backupDir, datadir.IdentityFile)); err != nil {
		t.Error(err)
	}
	damaged.start()
	token, err := all[0].JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := damaged.Join(t.Context(), via, token.Token); err != nil {
		t.Errorf("rejoin with the old key: %v", err)
	}
}

// forgetOwnVote makes a stopped node believe that it has no vote, by editing the last member list in its log.
func forgetOwnVote(t *testing.T, node *testNode) {
	t.Helper()
	store, err := raftboltdb.NewBoltStore(filepath.Join(node.cfg.DataDir, "raft.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	var entry raft.Log
	index, err := store.LastIndex()
	for ; err == nil && entry.Type != raft.LogConfiguration; index-- {
		err = store.GetLog(index, &entry)
	}
	if err != nil {
		t.Fatal(err)
	}

	members := raft.DecodeConfiguration(entry.Data)
	for i, s := range members.Servers {
		if string(s.ID) == node.cfg.NodeID {
			members.Servers[i].Suffrage = raft.Nonvoter
		}
	}
	entry.Data = raft.EncodeConfiguration(members)
	if err := store.StoreLog(&entry); err != nil {
		t.Fatal(err)
	}
}

// waitForSameMembers waits until all nodes are voters, and report the same member list.
func waitForSameMembers(all []*testNode) {
	for _, node := range all {
		for _, other := range all {
			node.waitForNode(other.cfg.NodeID, func(n api.NodeInfo) bool { return n.Role != "nonvoter" })
		}
		node.waitFor("it has the first node's member list", func(ctx context.Context) error {
			got, errGot := node.Report(ctx)
			want, errWant := all[0].Report(ctx)
			if got.MemberList.Hash == "" || got.MemberList.Hash != want.MemberList.Hash {
				return errors.Join(fmt.Errorf("list = %+v, want %+v", got.MemberList, want.MemberList), errGot, errWant)
			}
			return nil
		})
	}
}

func TestResetRepairsAWrongMemberList(t *testing.T) {
	testutil.SlowTier(t)
	all := startCluster(t, "n1", "n2", "n3")
	waitForSameMembers(all)
	wrong := all[2]
	wrong.stop()
	forgetOwnVote(t, wrong)
	wrong.start()

	for _, node := range all {
		node.waitFor("its status names n3", func(ctx context.Context) error {
			s, err := node.Status(ctx)
			if err == nil && findImpairment(s, "members").Subject != "n3" {
				err = fmt.Errorf("impaired = %+v", s.Impaired)
			}
			return err
		})
	}

	wrong.stop()
	_, via, err := ResetState(t.Context(), wrong.cfg)
	if err != nil {
		t.Fatal(err)
	}
	wrong.start()
	token, err := all[0].JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wrong.Join(t.Context(), via, token.Token); err != nil {
		t.Fatal(err)
	}

	waitForSameMembers(all)
	if s, err := all[0].Status(t.Context()); err != nil || findImpairment(s, "members").What != "" {
		t.Errorf("after the reset: impaired = %+v, %v; want the member lists to agree", s.Impaired, err)
	}
}
