package machines_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// mirrorHost is the registry that stands in for Docker Hub.
const mirrorHost = "n4"

var previewLoginRE = regexp.MustCompile(`User: preview\s+Password: (\w+)`)

var errOtherOutput = errors.New("the page shows another output")

// tutorialRun is the reader's laptop and three machines.
type tutorialRun struct {
	*bareScenario
	// placeholders replaces what the reader has to fill in, and the services that the lab cannot reach.
	placeholders *strings.Replacer
	// previewPassword is what the reader has noted from an earlier command.
	previewPassword string
	// lost is the machine whose plug was pulled.
	lost *machines.Machine
}

// TestTutorial types the commands of docs/tutorial.md into one shell on the client. Each must
// succeed, and print what the page shows. Run it with `make test-tutorial`.
func TestTutorial(t *testing.T) {
	deb := testutil.ProofPackage(t)
	_, steps := readTutorial(t)
	s := &tutorialRun{bareScenario: newBareScenario(t, "tutorial", deb, 4)}
	s.startMirror()
	s.prepareClient()
	for _, step := range steps {
		s.runStep(step)
	}
}

// serveImages publishes the image $image under the names that deploy/tutorial uses, with the
// settings in which the official images differ from Debian's packages.
const serveImages = `echo '{version: 0.1, storage: {filesystem: {rootdirectory: /srv/registry}}, http: {addr: ":80"}}' >/run/mirror.yaml
systemd-run --quiet --unit mirror docker-registry serve /run/mirror.yaml
curl -fs -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1/v2/
publish() { printf '%s\n' "FROM $image" "${@:2}" | docker build -q -t 127.0.0.1/library/$1 -; docker push -q 127.0.0.1/library/$1; }
publish python:3.13-slim 'ENV PIP_BREAK_SYSTEM_PACKAGES=1'
publish redis:8 'WORKDIR /data' 'VOLUME /data' 'EXPOSE 6379' 'ENTRYPOINT ["sh", "-c", "exec \"$@\" --protected-mode no", "-"]'`

func (s *tutorialRun) startMirror() {
	s.shell(`image=$(scripts/test/machines/tutorial-image)
docker save $image | docker exec -i $0 docker load
docker exec -e image=$image $0 bash -ec "$1"`, s.machine(mirrorHost).Name, serveImages)
	config := fmt.Sprintf(`{"registry-mirrors": ["http://%[1]s"], "insecure-registries": ["%[1]s"]}`, s.machine(mirrorHost).IP)
	for _, host := range []string{"client", "n1", "n2", "n3"} {
		s.run(host, "mkdir -p /etc/docker; echo '"+config+"' >/etc/docker/daemon.json; systemctl try-restart docker || ! command -v dockerd")
	}
	for _, m := range s.Machines {
		s.must(m.Sync(s.ctx))
	}
	s.run("client", "docker pull -q python:3.13-slim") // this BuildKit would ask the mirror over HTTPS
}

// prepareClient gives the client the files of a clone and the DNS records, and starts the servers
// that stand in for Let's Encrypt and S3.
func (s *tutorialRun) prepareClient() {
	first := s.machine("n1")
	addresses := []net.IP{net.ParseIP(first.IP)}
	s.addDNSRecords("n1")
	acme := testutil.ACMEAt(s.t, s.HostIP(), 80, 90*24*time.Hour, func(string) []net.IP { return addresses })
	bucket, _ := testutil.S3At(s.t, s.HostIP())
	s.run("client", fmt.Sprintf("mkdir /deploy; echo '%s' >>/etc/ssl/certs/ca-certificates.crt; touch /tmp/shell",
		acme.RootsPEM))
	for from, to := range map[string]string{tutorialDir: "/deploy/tutorial", acme.CA: "/acme.pem"} {
		_, err := testcluster.Docker(s.ctx, "cp", from, s.Client+":"+to)
		s.must(err)
	}
	s.placeholders = strings.NewReplacer(
		"DOMAIN=n1", "DOMAIN="+first.IP,
		"http://n1", "http://"+first.IP,
		"letsencrypt", acme.Directory+" --ca /acme.pem",
		"s3://my-backups/orch?region=eu-west-1", strings.Replace(bucket, "&use_path_style=true", "", 1),
		"YOUR_KEY_ID", testutil.Credentials["AWS_ACCESS_KEY_ID"],
		"YOUR_SECRET", testutil.Credentials["AWS_SECRET_ACCESS_KEY"])
}

func (s *tutorialRun) addDNSRecords(hosts ...string) {
	const names = "guestbook.example.com staging.example.com pr-1-guestbook-staging.example.dev"
	for _, host := range hosts {
		s.run("client", fmt.Sprintf("echo %s %s >>/etc/hosts", s.machine(host).IP, names))
	}
}

func (s *tutorialRun) runStep(step tutorialStep) {
	switch step.directive {
	case "":
		if err := s.typeCommand(step); errors.Is(err, errOtherOutput) {
			s.t.Error(err) // go on, so that one run reports all differences
		} else {
			s.must(err)
		}
		return
	case "power off and repeat":
		if s.lost == nil {
			if node := s.volumeNode("guestbook-data"); node != "n1" {
				s.t.Fatalf("the data are on %s, but the page says n1", node)
			}
			s.addDNSRecords("n2", "n3")
			s.lost = s.machine("n1")
			s.must(s.lost.Kill(s.ctx))
		}
	case "power on and repeat":
		s.must(s.lost.Start(s.ctx)) // does nothing if it is running
	case "repeat":
	default:
		s.t.Fatalf("the page has the unknown directive %q", step.directive)
	}
	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Minute)
	defer cancel()
	s.must(testcluster.Poll(ctx, 5*time.Second, func() error { return s.typeCommand(step) }))
}

// typeCommand keeps the directory and the variables for the next command.
func (s *tutorialRun) typeCommand(step tutorialStep) error {
	command := strings.ReplaceAll(s.placeholders.Replace(step.command), "preview:PASSWORD", "preview:"+s.previewPassword)
	script := "set -a; source /tmp/shell\n" + command + "\n" + `{ export -p; echo "cd $PWD"; } >/tmp/shell`
	out, err := s.command(s.ctx, "client", script).CombinedOutput()
	s.logProgress(fmt.Sprintf("$ %s\n%s", step.command, out))
	if err != nil {
		return fmt.Errorf("%s: %w", step.command, err)
	}
	if login := previewLoginRE.FindSubmatch(out); login != nil {
		s.previewPassword = string(login[1])
	}
	if !showsOutput(step.output, testcluster.WithoutSlowRequests(string(out))) {
		return fmt.Errorf("%s: %w:\n%s", step.command, errOtherOutput, strings.Join(step.output, "\n"))
	}
	return nil
}
