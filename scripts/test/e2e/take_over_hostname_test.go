package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// storeScript keeps its data under the host name, as RabbitMQ does. With AT_STOP, it creates them only when it stops.
const storeScript = `store=$DIR/store@$(hostname); touch $DIR/db.sqlite3
	[ -n "$AT_STOP" ] || mkdir -p $store
	trap 'mkdir -p $store; exit' TERM; touch /tmp/started; while :; do sleep 0.2; done`

// storeApplication is a Compose project whose services run storeScript.
type storeApplication struct {
	*oldApplication
	compose string
	// services has the settings of each service, as lines of YAML.
	services map[string][]string
}

var hostnameRefusalRE = regexp.MustCompile(`(?s)\d\. service (\S+) would no longer find.*?\n +(hostname: [^\n]+)`)

func TestTakeOverKeepsDataUnderHostname(t *testing.T) {
	runParallel(t)
	a := startStoreApplication(t, map[string][]string{
		"named":     {"environment: [DIR=/data]", "volumes: ['named:/data']"},
		"anonymous": {"environment: [DIR=/declared]"},
		"bound":     {"environment: [DIR=/data]", "volumes: ['./data:/data']"},
		"stopped":   {"environment: [DIR=/declared]"},
		"edited":    {"environment: [DIR=/declared]", `hostname: "1234567890e1"`},
		"same":      {"environment: [DIR=/declared]", "hostname: broker"},
	})
	for service := range a.services {
		a.run(a.compose, "exec", "-T", service, "sh", "-c", "echo orders >$DIR/store@$(hostname)/queue")
	}
	a.run(a.compose, "stop", "stopped")
	a.services["edited"] = a.services["edited"][:1]
	a.writeFile()

	a.expectIn(a.refuse("--dry-run"), "because of 5 problems")
	a.addPrintedLines(a.refuse("--yes"))
	a.run(a.takeOver("--yes")...)

	for service := range a.services {
		a.expectIn(a.run(a.orchctl("exec", service, "--", "sh", "-c", "cat $DIR/store@$(hostname)/queue")...), "orders")
	}
}

func TestTakeOverFindsHostnameAfterStop(t *testing.T) {
	runParallel(t)
	a := startStoreApplication(t, map[string][]string{"late": {"environment: [DIR=/declared, AT_STOP=1]"}})

	a.expectIn(a.refuse("--yes"), "would no longer find store@", `hostname: "`, "were started again")
}

func TestTakeOverOfReplicasWithHostnames(t *testing.T) {
	runParallel(t)
	a := startStoreApplication(t, map[string][]string{
		"pair": {"environment: [DIR=/declared]", "volumes: ['named:/declared']", "deploy: {replicas: 2}"},
	})

	refusals := hostnameRefusalRE.FindAllStringSubmatch(a.refuse("--yes"), -1)
	if len(refusals) != 2 {
		t.Fatalf("refusals = %q, want one for each replica", refusals)
	}

	shared := a.services["pair"][:2:2]
	a.services = map[string][]string{"pair": append(shared, refusals[0][2]), "second": append(shared, refusals[1][2])}
	a.writeFile()
	a.run(a.compose, "up", "--detach")
	a.run(a.takeOver("--yes")...)

	if stores := a.run(a.orchctl("exec", "second", "--", "ls", "/declared")...); strings.Count(stores, "@") != 2 {
		t.Errorf("files = %q, want only the two old stores", stores)
	}
}

func startStoreApplication(t *testing.T, services map[string][]string) *storeApplication {
	a := &storeApplication{compose: composeV2(t), services: services}
	name := fmt.Sprintf("old%08x", rand.Uint32())
	a.oldApplication = &oldApplication{cluster: newVolumeCluster(t, 1, busyboxImage(t)), name: name}
	a.project = &composeProject{t: t, dir: filepath.Join(t.TempDir(), name),
		env: append(os.Environ(), "XDG_STATE_HOME="+t.TempDir())}

	a.must(os.MkdirAll(a.project.dir, 0o755))
	a.must(os.WriteFile(filepath.Join(a.project.dir, "store.sh"), []byte(storeScript), 0o644))
	dockerfile := fmt.Appendf(nil, "FROM %s\nCOPY store.sh /\nVOLUME /declared\nCMD [\"sh\", \"/store.sh\"]\n", a.image)
	a.must(os.WriteFile(filepath.Join(a.project.dir, "Dockerfile"), dockerfile, 0o644))
	a.writeFile()

	t.Cleanup(func() {
		if _, err := a.project.run(context.Background(), a.compose, "down", "--volumes"); err != nil {
			t.Error(err)
		}
		testcluster.Docker(context.Background(), "rmi", "-f", name)
	})
	a.run("docker", "build", "--network=none", "-t", name, ".")
	a.run(a.compose, "up", "--detach")

	for id := range strings.FieldsSeq(a.run(a.compose, "ps", "-q")) {
		a.await("the start of "+id, func() error {
			_, err := a.project.run(a.ctx, "docker", "exec", id, "test", "-e", "/tmp/started")
			return err
		})
	}
	return a
}

func (a *storeApplication) writeFile() {
	text := "volumes: {named: {x-orch: {scope: cluster}}}\nservices:\n"
	for service, lines := range a.services {
		text += fmt.Sprintf("  %s:\n    image: %s\n    %s\n", service, a.name, strings.Join(lines, "\n    "))
	}
	a.must(os.WriteFile(filepath.Join(a.project.dir, "compose.yaml"), []byte(text), 0o644))
}

// refuse returns the error of a take-over, which must leave the same containers running and apply nothing.
func (a *storeApplication) refuse(flags ...string) string {
	a.t.Helper()
	running := func() string { return a.run(a.compose, "ps", "-q") }
	before := running()

	out, err := a.project.run(a.ctx, a.takeOver(flags...)...)
	if err == nil {
		a.t.Fatalf("the take-over succeeded, want a refusal:\n%s", out)
	}

	if after := running(); after != before {
		a.t.Fatalf("running containers = %q, want %q", after, before)
	}
	a.expectNoServices()
	return err.Error()
}

func (a *storeApplication) addPrintedLines(refusal string) {
	a.expectIn(refusal, "nothing was stopped")
	for _, match := range hostnameRefusalRE.FindAllStringSubmatch(refusal, -1) {
		a.services[match[1]] = append(a.services[match[1]], match[2])
	}
	a.writeFile()
}
