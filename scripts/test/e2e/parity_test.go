package e2e

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// parityApplication is a Compose project that TestParity runs twice.
type parityApplication struct {
	name     string
	packages []string          // of the image in ${IMAGE}
	sources  []string          // directories that together form the project
	started  map[string]string // what each service logs once it has started
	visit    func(*visitor)
}

var parityApplications = []parityApplication{
	{
		name:     "WordPress",
		packages: wordPressPackages,
		sources:  []string{"testdata/wordpress", "testdata/parity/wordpress"},
		started:  map[string]string{"db": "ready for connections", "wordpress": "resuming normal operations"},
		visit:    visitWordPress,
	},
	{
		name:     "Redmine",
		packages: []string{"redmine", "redmine-sqlite", "puma"},
		sources:  []string{"testdata/parity/redmine"},
		started:  map[string]string{"redmine": "Use Ctrl-C to stop"},
		visit:    visitRedmine,
	},
	{
		name:     "Django",
		packages: []string{"python3-django", "gunicorn", "nginx-light", "celery", "python3-redis", "redis-server"},
		sources:  []string{"testdata/parity/django"},
		started: map[string]string{
			"nginx": "start worker processes", "web": "Booting worker", "worker": " ready.", "redis": "Ready to accept",
		},
		visit: visitDjango,
	},
}

// TestParity runs real applications from one Compose file under Docker Compose and under orch, and
// visits both. Responses, what the application sees of the client, and errors in the logs may differ
// only as the manual lists, and the manual may list nothing else.
func TestParity(t *testing.T) {
	if os.Getenv("PARITY") == "" {
		testutil.NotApplicable(t, "takes several minutes: run make test-parity")
	}
	runParallel(t)

	applications := slices.Clone(parityApplications)
	allowed := readAllowedDifferences(t)
	if only := testutil.ProofCase(); only != "" {
		applications = slices.DeleteFunc(applications, func(app parityApplication) bool { return app.name != only })
		allowed = slices.DeleteFunc(allowed, func(row difference) bool { return row.application != only })
	}
	if len(applications) == 0 {
		t.Fatalf("CASE is %q, want WordPress, Redmine or Django", testutil.ProofCase())
	}

	var images []func() string
	for _, app := range applications {
		images = append(images, applicationsImage(t, app.packages...))
	}
	compose := filepath.Join(debian13Programs(t), "docker-compose")
	visitorIP := addVisitorAddress(t)

	var underCompose, underOrch []*parityRun
	for i, app := range applications {
		underCompose = append(underCompose, newParityRun(t, app, images[i](), visitorIP))
		underOrch = append(underOrch, newParityRun(t, app, images[i](), visitorIP))
	}
	for _, run := range underCompose {
		run.startUnderCompose(compose)
		run.visit()
	}
	if t.Failed() {
		t.FailNow() // without a complete visit, there is nothing to compare with
	}

	c := newVolumeCluster(t, 3, "")
	c.ctx = testutil.InterruptibleContext(t) // building and pushing the images may exceed a cluster's usual time
	for _, run := range underOrch {
		run.startUnderOrch(c.via)
		run.visit()
	}

	for _, run := range slices.Concat(underCompose, underOrch) {
		run.beginIdleMinute()
	}
	idle, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	<-idle.Done()

	var found []difference
	for i, app := range applications {
		found = append(found, findDifferences(app.name, underCompose[i].observations(), underOrch[i].observations())...)
	}
	for _, problem := range checkDifferences(found, allowed) {
		t.Error(problem)
	}
	c.ctl("status", "--check")
}

// addVisitorAddress gives this machine another address, because Docker hides that of a client on loopback.
func addVisitorAddress(t *testing.T) string {
	t.Helper()
	subnet := testutil.ReserveSubnet()
	link := "orch" + strings.ReplaceAll(subnet, ".", "x")
	ip := func(args ...string) {
		if _, err := runCommand("ip", args...); err != nil {
			t.Fatal(err)
		}
	}

	ip("link", "add", link, "type", "bridge")
	t.Cleanup(func() { ip("link", "del", link) })
	ip("addr", "add", subnet+".1/24", "dev", link)
	ip("link", "set", link, "up")
	return subnet + ".1"
}

// parityRun is one application under either Compose or orch.
type parityRun struct {
	*composeProject
	app        parityApplication
	ctx        context.Context
	visitor    *visitor
	logCommand []string // takes the name of a service

	errorsBeforeIdle map[string]int // by service
}

func newParityRun(t *testing.T, app parityApplication, image, visitorIP string) *parityRun {
	t.Helper()
	project := strings.ToLower(app.name + rand.Text()[:8])
	dir := filepath.Join(t.TempDir(), project)
	for _, source := range app.sources {
		if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		for service := range app.started {
			removeBuiltImages(project + "-" + service) // if it was built
		}
	})

	env := append(os.Environ(), "IMAGE="+image, "PASSWORD="+visitorPassword, "DB_PASS="+rand.Text())
	ctx := testutil.InterruptibleContext(t)
	return &parityRun{
		composeProject: &composeProject{t: t, dir: dir, env: env},
		app:            app,
		ctx:            ctx,
		visitor:        newVisitor(t, ctx, visitorIP, writeSiteCertificate(t, filepath.Join(dir, "tls"))),
	}
}

// writeSiteCertificate returns a pool with the new certificate.
func writeSiteCertificate(t *testing.T, dir string) *x509.CertPool {
	t.Helper()
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	file, _ := testutil.Certificate(t, dir, djangoHost)
	certificate, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	return roots
}

func (r *parityRun) startUnderCompose(compose string) {
	r.t.Helper()
	r.visitor.name = r.app.name + " under Compose"
	r.logCommand = []string{compose, "logs", "--no-color"}

	// Without an address, Docker would publish the ports to this machine's network too.
	r.reservePorts(r.visitor.ip)
	r.env = append(r.env, "WEB_PORT="+r.visitor.webAddr, "TLS_PORT="+r.visitor.tlsAddr)

	r.t.Cleanup(func() {
		if _, err := r.run(context.Background(), compose, "down", "--volumes", "--timeout", "0"); err != nil {
			r.t.Error(err)
		}
	})
	r.mustRun(compose, "up", "--detach")
}

func (r *parityRun) startUnderOrch(n *testcluster.Node) {
	r.t.Helper()
	r.visitor.name = r.app.name + " under orch"
	orchctl := filepath.Join(binaries.Dir, "orchctl")
	r.logCommand = []string{orchctl, "--addr", n.Socket, "logs", "--tail", "all"}

	web, tls := r.reservePorts(n.IP)
	r.env = append(r.env, "WEB_PORT="+web, "TLS_PORT="+tls)
	r.mustRun(orchctl, "--addr", n.Socket, "apply", "--yes", "--wait", "10m")
}

// reservePorts chooses the ports that the project publishes, and sends the visitor to them.
func (r *parityRun) reservePorts(host string) (web, tls string) {
	web = strconv.Itoa(testutil.ReservePort())
	tls = strconv.Itoa(testutil.ReservePort())
	r.visitor.webAddr = net.JoinHostPort(host, web)
	r.visitor.tlsAddr = net.JoinHostPort(host, tls)
	return web, tls
}

func (r *parityRun) mustRun(command ...string) string {
	r.t.Helper()
	out, err := r.run(r.ctx, command...)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// logPrefix is the name of the container, which both tools put before each line.
var logPrefix = regexp.MustCompile(`(?m)^\S+ +\| `)

// log returns the standard output and error of a service's containers.
func (r *parityRun) log(service string) string {
	r.t.Helper()
	command := slices.Concat([]string{"sh", "-c", `"$@" 2>&1`, "sh"}, r.logCommand, []string{service})
	return logPrefix.ReplaceAllString(r.mustRun(command...), "")
}

// visit first waits for the services by reading their logs, because early requests would add errors to them.
func (r *parityRun) visit() {
	r.t.Helper()
	for service, line := range r.app.started {
		r.awaitLog(service, line)
	}

	r.app.visit(r.visitor)
}

func (r *parityRun) awaitLog(service, line string) {
	r.t.Helper()
	err := testcluster.Poll(stepContext(r.t, r.ctx, 2*time.Minute), time.Second, func() error {
		if log := r.log(service); !strings.Contains(log, line) {
			return fmt.Errorf("%s has not logged %q:\n%s", service, line, log)
		}
		return nil
	})
	if err != nil {
		r.t.Fatalf("%s: %v", r.visitor.name, err)
	}
}

var (
	errorLine = regexp.MustCompile(`(?im)^.*(error|warn|\bcrit|\balert|\bemerg|fatal|fail|exception).*$`)
	// logNoise matches times, IDs, addresses and other numbers.
	logNoise = regexp.MustCompile(`\w{3} \w{3} +\d+ [\d:.]+ \d{4}|\b[\da-f-]{12,}\b|\d+([ .:,/#-]+\d+)*`)
)

// loggedErrors returns the lines of a log that look like errors, without what varies between runs.
func loggedErrors(log string) (lines []string) {
	for _, line := range errorLine.FindAllString(log, -1) {
		// Rails logs the parameters of a form, whose random token may happen to spell "fail".
		if !strings.Contains(line, "Parameters: {") {
			lines = append(lines, logNoise.ReplaceAllString(strings.TrimSpace(line), "#"))
		}
	}
	return lines
}

func (r *parityRun) beginIdleMinute() {
	r.t.Helper()
	r.errorsBeforeIdle = map[string]int{}
	for service := range r.app.started {
		r.errorsBeforeIdle[service] = len(loggedErrors(r.log(service)))
	}
}

// observations returns those of the visit, and one for each service's log. Every start of a container
// counts. An error counts once, however often it was logged, but errors that go on while idle count again.
func (r *parityRun) observations() []observation {
	r.t.Helper()
	all := r.visitor.observations
	for _, service := range slices.Sorted(maps.Keys(r.app.started)) {
		log := r.log(service)
		starts := strings.Count(log, r.app.started[service])
		facts := map[fact]string{{subject: "starts of " + service}: strconv.Itoa(starts)}

		lines := loggedErrors(log)
		for _, line := range lines {
			facts[fact{subject: "log of " + service, line: line}] = line
		}
		if len(lines) > r.errorsBeforeIdle[service] {
			facts[fact{subject: "log of " + service + " while idle"}] = "more errors"
		}

		all = append(all, observation{step: "after an idle minute", facts: facts})
	}
	return all
}
