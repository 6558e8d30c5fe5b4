package machines_test

import (
	"fmt"

	"golang.org/x/crypto/bcrypt"
)

// The registry is on the loopback address, for which Docker does not require TLS. The login happens
// after orchd has started, and the image exists only in the registry.
const dockerLogin = `echo 'ann:%s' >/run/htpasswd
echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5001"}, auth: {htpasswd: {realm: test, path: /run/htpasswd}}}' >/run/private.yaml
systemd-run --quiet --unit private-registry docker-registry serve /run/private.yaml
curl -s -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:5001/v2/
echo secret | docker login -u ann --password-stdin 127.0.0.1:5001
image=127.0.0.1:5001/private:1
docker import --change 'ENTRYPOINT ["/acts"]' - $image < <(tar -c -C /usr/lib/orch/acts/bin acts)
docker push -q $image
docker rmi $image
orchctl apply --yes --wait 5m -f - <<END
name: private
image: $image
user: "10001:10001"
hosts: [private.example.com]
port_base: 8400
env: {ACTS_DATA: /tmp}
scale: {min: 1, max: 1}
rollout: {steady: 1s, healthy_within: 5m}
END
orchctl delete --yes private
systemctl stop private-registry
docker logout 127.0.0.1:5001

touch ~root/private-file
nsenter -m -t $(systemctl show -P MainPID orchd) test ! -e ~root/private-file
if journalctl -u orchd | grep 'unset environment variable'; then exit 1; fi`

// pullAfterDockerLogin checks that orchd, under its packaged unit, uses what a plain `docker login`
// has stored, and sees nothing else of root's home.
func (s *scenario) pullAfterDockerLogin() {
	s.t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	s.must(err)
	s.runOn(s.Machines[0], fmt.Sprintf(dockerLogin, hash))
}
