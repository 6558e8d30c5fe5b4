package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
)

// mustJoin joins the cluster of member by its IP address alone.
func (tn *testNode) mustJoin(member *testNode, token string) {
	tn.t.Helper()
	if _, err := tn.Join(tn.t.Context(), member.cfg.Addr, token); err != nil {
		tn.t.Fatal(err)
	}
}

// startInitialized returns the only member of a new cluster, and its join token.
func startInitialized(t *testing.T, id string, options ...func(*Config)) (*testNode, string) {
	t.Helper()
	n := startNode(t, id, nextLoopback(), options...)
	a, err := n.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return n, a.Token.Token
}

func TestOnlyMemberLeavesOnceItHasNoSecret(t *testing.T) {
	first, token := startInitialized(t, "n1")
	restart := false
	second, _ := startInitialized(t, "n2", func(c *Config) { c.RequestRestart = func() { restart = true } })

	ctx := t.Context()
	if err := second.PutRegistry(ctx, "registry.example", "me", "hunter2"); err != nil {
		t.Fatal(err)
	}
	err := second.Leave(ctx)
	if !errors.Is(err, api.ErrBadRequest) || !strings.Contains(err.Error(), "registry.example") {
		t.Fatalf("leave with a registry's password = %v, want a refusal that names the registry", err)
	}

	if err := errors.Join(second.RemoveRegistry(ctx, "registry.example"), second.Leave(ctx)); err != nil {
		t.Fatal(err)
	}
	second.wait()
	if !restart {
		t.Error("the node did not ask to be run again")
	}

	second.start()
	second.mustJoin(first, token)
}

func TestLastMemberLeavesAfterTheOthers(t *testing.T) {
	nodes := startCluster(t, "n1", "n2")
	nodes[1].waitFor("it may leave", func(ctx context.Context) error { return nodes[1].Leave(ctx) })
	nodes[1].wait()

	nodes[0].waitFor("it may leave", func(ctx context.Context) error { return nodes[0].Leave(ctx) })
	nodes[0].wait()
	if _, err := os.Stat(filepath.Join(nodes[0].cfg.DataDir, datadir.IdentityFile)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("identity after the leave: %v, want none", err)
	}
}

// The power fails when the identity has been set aside, but not yet the log and the keys.
func TestNodeJoinsAfterAnInterruptedLeave(t *testing.T) {
	first, token := startInitialized(t, "n1")
	second, _ := startInitialized(t, "n2")
	second.stop()

	dir := second.cfg.DataDir
	left := filepath.Join(dir, "left-0-1")
	err := errors.Join(os.Mkdir(left, 0o700), os.WriteFile(filepath.Join(left, "incomplete"), nil, 0o600),
		os.Rename(filepath.Join(dir, datadir.IdentityFile), filepath.Join(left, datadir.IdentityFile)))
	if err != nil {
		t.Fatal(err)
	}

	second.start()
	second.mustJoin(first, token)
	if _, err := os.Stat(filepath.Join(left, "raft.db")); err != nil {
		t.Errorf("the old log was not kept: %v", err)
	}
}

func TestJoinExplainsAWrongAddress(t *testing.T) {
	first, token := startInitialized(t, "n1")
	second, outsider := startNode(t, "n2", nextLoopback()), startNode(t, "n3", nextLoopback())

	tryAPIPort := "try 'orchctl join " + first.cfg.APIAddr + "'"
	for addr, want := range map[string]string{
		first.cfg.RaftAddr:    tryAPIPort,
		first.cfg.ProxyAddr:   tryAPIPort,
		first.cfg.MetricsAddr: tryAPIPort,
		second.cfg.Addr:       "this node's own address",
		second.cfg.RaftAddr:   "this node's own address",
		outsider.cfg.Addr:     "may not be in a cluster",
		"n1":                  "expected the IP or IP:PORT",
	} {
		if _, err := second.Join(t.Context(), addr, token); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("join %s = %v, want %q", addr, err, want)
		}
	}

	second.mustJoin(first, token)
}
