package e2e

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// certificateUsersFile has two servers that note each pair that they load. One reloads, and the other is restarted.
const certificateUsersFile = `name: mail
services:
  reloads:
    image: IMAGE
    user: "1234"
    command: &server
      - sh
      - -c
      - |
        load() { cat /tls/fullchain.pem /tls/privkey.pem | sha256sum | cut -c1-8 >>/tmp/loaded; }
        trap load HUP; trap exit TERM; load
        httpd -f -p 8000 -h /tmp & while :; do wait; done
    expose: [8000]
    x-orch:
      certificates: [{host: Mail.Test, target: /tls, reload: SIGHUP}]
      health: {path: /loaded}
      rollout: {steady: 100ms}
  restarts:
    image: IMAGE
    command: *server
    expose: [8000]
    x-orch:
      certificates: [{host: mail.test, target: /tls}]
      health: {path: /loaded}
      rollout: {steady: 100ms}
`

// certificateScenario uploads one certificate after another.
type certificateScenario struct {
	*cluster
	digests []string // of each pair, as the servers note them
	keys    [][]byte // parts of each private key, in the encodings that a leak would have
}

func (s *certificateScenario) upload() {
	s.t.Helper()
	chainPath, keyPath := testutil.Certificate(s.t, s.t.TempDir(), "mail.test")
	chain, err := os.ReadFile(chainPath)
	s.must(err)
	key, err := os.ReadFile(keyPath)
	s.must(err)

	block, _ := pem.Decode(key)
	if parsed, err := x509.ParseECPrivateKey(block.Bytes); err == nil { // containers get PKCS #8
		block.Bytes, err = x509.MarshalPKCS8PrivateKey(parsed)
		s.must(err)
	}
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: block.Bytes})

	s.digests = append(s.digests, fmt.Sprintf("%.4x", sha256.Sum256(slices.Concat(chain, key))))
	s.keys = append(s.keys, block.Bytes, bytes.Split(key, []byte("\n"))[2])
	s.ctl("cert", "put", chainPath, keyPath)
}

// awaitLoaded waits until both servers have loaded each uploaded pair exactly once.
func (s *certificateScenario) awaitLoaded() {
	s.t.Helper()
	want := "[" + strings.Join(s.digests, " ") + "]"
	for _, service := range []string{"reloads", "restarts"} {
		s.awaitSuccess(want, "exec", "-p", "mail", service+"/1", "--", "sh", "-c", "echo [$(echo $(cat /tmp/loaded))]")
	}
}

// expectNoPlainKey searches the nodes' directories, which have their logs and the Raft log, apart from the files of
// the containers.
func (s *certificateScenario) expectNoPlainKey() {
	s.t.Helper()
	for _, n := range s.Nodes {
		s.must(filepath.WalkDir(n.Dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() || e.Name() == "privkey.pem" {
				return nil
			}
			content, _ := os.ReadFile(path) // it may be gone
			if slices.ContainsFunc(s.keys, func(key []byte) bool { return bytes.Contains(content, key) }) {
				s.t.Errorf("%s has a private key in plain text", path)
			}
			return nil
		}))
	}
}

func TestContainersGetEachCertificateOnce(t *testing.T) {
	runParallel(t)
	s := &certificateScenario{cluster: newVolumeCluster(t, 3, busyboxImage(t))}
	apply := []string{"apply", "--yes", "-f", s.previewFile(certificateUsersFile)}

	s.expectRejected("waiting for the certificate for mail.test, but the cluster orders no certificates", apply...)
	s.upload()
	s.ctl(apply...)
	s.awaitLoaded()

	const listOwners = "echo $(stat -L -c %u:%a /tls/*.pem)"
	s.expectOutput("1234:400 1234:400", "exec", "-p", "mail", "reloads", "--", "sh", "-c", listOwners)
	s.expectOutput("0:400 0:400", "run", "-p", "mail", "restarts", "--", "sh", "-c", listOwners)

	s.upload()
	s.awaitLoaded()
	s.awaitOutput("restarting for its new certificate", "events", "-p", "mail")
	s.expectOutput("1234:400 1234:400", "exec", "-p", "mail", "reloads", "--", "sh", "-c", listOwners)

	// Each container's orchd misses one renewal, unless both have the same node.
	for _, service := range []string{"reloads", "restarts"} {
		rows, err := s.via.PS(s.ctx)
		s.must(err)
		var owner string
		for _, row := range rows {
			if strings.HasSuffix(row.Service, service) && row.Number == 1 {
				owner = row.Node
			}
		}

		away := s.node(owner)
		s.cluster = s.on(s.others(away)[0])
		s.must(away.Stop(time.Minute))
		s.upload()
		s.must(away.Start(s.ctx))
		s.awaitLoaded()
	}

	s.expectNoPlainKey()
}
