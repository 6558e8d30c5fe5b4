package machines_test

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"strings"

	"orch/agent/cluster/auth"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// clusterSecret is a key that must stay on the nodes.
type clusterSecret struct {
	purpose       string
	plain, sealed []byte
}

// read returns the output of a script without logging it.
func (s *lossScenario) read(host, script string) []byte {
	s.t.Helper()
	cmd := s.command(s.ctx, host, script)
	var log strings.Builder
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s$ %s: %v\n%s", host, script, err, &log)
	}
	return out
}

// clusterSecrets returns cluster.key, the CA's key, the gossip keys and the join token of the old cluster.
func (s *lossScenario) clusterSecrets() []clusterSecret {
	key, err := pki.DecodeSealKey(s.read(oldHosts[0], `cat "$(find /var/lib/orchd -maxdepth 2 -name cluster.key)"`))
	s.must(err)
	state, err := fsm.ReadSnapshot(bytes.NewReader(s.read(oldHosts[0], "orchctl snapshot save /tmp/state.snap >&2; tar -xOf /tmp/state.snap state.bin")))
	s.must(err)
	trust := state.Trust
	secrets := []clusterSecret{{purpose: "cluster.key", plain: key}}
	add := func(purpose string, sealed []byte) {
		plain, err := pki.Open(key, purpose, sealed)
		s.must(err)
		secrets = append(secrets, clusterSecret{purpose, plain, sealed})
	}
	add("ca "+trust.Authorities[0].Digest, trust.Authorities[0].Key)
	for _, k := range trust.Gossip {
		add("gossip "+k.ID, k.Key)
	}
	add(auth.TokenPurpose(trust.Token.Digest), trust.Token.Secret)
	token, err := pki.TokenOf(trust.Signer, secrets[len(secrets)-1].plain)
	s.must(err)
	return append(secrets, clusterSecret{purpose: "join token", plain: []byte(token.String())})
}

// checkExportsLackKeys looks in every export for the cluster's keys: plain, sealed with cluster.key, and
// sealed with the export's own key. It can find the last, because sealing is deterministic.
func (s *lossScenario) checkExportsLackKeys() {
	secrets := s.clusterSecrets()
	var snapshots []struct{ ID string }
	s.must(json.Unmarshal(s.read(storageHost, restic+"snapshots --json --tag file=export.json"), &snapshots))
	if len(snapshots) == 0 {
		s.t.Fatal("the repository has no export")
	}
	for _, snapshot := range snapshots {
		text := s.read(storageHost, restic+"dump "+snapshot.ID+" export.json")
		var export struct{ Key []byte }
		s.must(json.Unmarshal(text, &export))
		if !containsEncoded(text, export.Key) || !bytes.Contains(text, []byte("shop-web")) {
			s.t.Errorf("the search finds neither the key of export %.8s nor its services, so it proves nothing", snapshot.ID)
		}
		for _, secret := range secrets {
			resealed, err := pki.Seal(export.Key, secret.purpose, secret.plain)
			s.must(err)
			if containsEncoded(text, secret.plain) || containsEncoded(text, secret.sealed) || containsEncoded(text, resealed) {
				s.t.Errorf("export %.8s has the secret %q", snapshot.ID, secret.purpose)
			}
		}
	}
	s.t.Logf("searched %d exports for %d secrets", len(snapshots), len(secrets))
}

func containsEncoded(text, value []byte) bool {
	for _, encoded := range []string{string(value), hex.EncodeToString(value), base64.RawStdEncoding.EncodeToString(value), base64.RawURLEncoding.EncodeToString(value)} {
		if encoded != "" && bytes.Contains(text, []byte(encoded)) {
			return true
		}
	}
	return false
}
