package cluster

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// FuzzJoin checks that no join request is accepted without the token's secret, and that none
// panics.
func FuzzJoin(f *testing.F) {
	store := fsm.NewStore()
	sealKey := pki.NewSealKey()
	initCluster, err := auth.NewCluster(sealKey, time.Now().UnixMilli(), "root on n1")
	if err != nil {
		f.Fatal(err)
	}
	data, err := fsm.Encode(time.Now().UnixMilli(), initCluster)
	if err != nil {
		f.Fatal(err)
	}
	store.Apply(1, 1, data)
	n := newStoppedMember(f, Config{NodeID: "n1"}, store)
	n.Identity.UpdateInMemory(func(at *datadir.Identity) { at.ClusterID = initCluster.ClusterID })
	key, err := pki.NewKey()
	if err != nil {
		f.Fatal(err)
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		f.Fatal(err)
	}
	digest, err := pki.KeyDigest(key.Public())
	if err != nil {
		f.Fatal(err)
	}
	for _, q := range []api.AdmitRequest{
		{Node: fsm.Node{ID: "n2", RaftAddr: "10.0.0.2:1"}, Secret: bytes.Repeat([]byte{1}, 16), Request: request, Now: time.Now().UnixMilli(), Protocol: Protocol},
		{Node: fsm.Node{ID: "n1", Key: digest}, Request: request[:20]},
	} {
		body, err := json.Marshal(q)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var q api.AdmitRequest
		if json.Unmarshal(body, &q) != nil {
			return
		}
		for _, connKey := range []string{"", digest, q.Node.Key} {
			if _, err := n.checkJoinRequest(q, connKey); err == nil && pki.SecretDigest(q.Secret) != initCluster.Token.Digest {
				t.Fatalf("%s was accepted", body)
			}
		}
	})
}
