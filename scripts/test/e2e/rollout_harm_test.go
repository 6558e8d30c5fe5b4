package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// harmCase is an update of an application that is well, or whose trouble is not the update's fault.
// In its texts, NAME is the case's name, and VERSION is "one" and then "two".
type harmCase struct {
	name string
	// old and updated are more flags of the service NAME in each version. keys are more Compose keys of both, and
	// newKeys of the second. orch are more keys of its x-orch.
	old, updated, keys, newKeys, orch string
	// others are further services by name, which are updated too.
	others map[string]string

	outage outageStart
	// interval is the time between requests, 200 ms by default. With pollers, each waits for its response instead.
	interval time.Duration
	pollers  int

	// wantStatus is a status that the new version must have sent, or the case has not happened.
	wantStatus int
	// wantError is what apply says if it must exit with 1.
	wantError string
	// hasControl repeats the case without the default error limit, which must give the same result.
	hasControl bool
}

type outageStart int

const (
	noOutage outageStart = iota
	beforeUpdate
	atFirstNewResponse
)

func harmCases() []harmCase {
	const (
		failed    = http.StatusInternalServerError
		stopFirst = "volumes: ['NAME-data:/data']"
		slowCheck = "healthcheck: {test: [CMD, /site, -get, 'http://127.0.0.1:8000/ready']"
		server    = "image: IMAGE, command: [-version, VERSION], expose: [8000]"
		migration = "before: [/site, -get, 'http://NAME-jobs:8000/version?want=VERSION']"
	)

	return []harmCase{
		{name: "outage-before", outage: beforeUpdate, wantStatus: failed},
		{name: "outage-during", outage: atFirstNewResponse, wantStatus: failed, hasControl: true},
		{name: "stop-first-outage-before", keys: stopFirst, outage: beforeUpdate, wantStatus: failed},
		// Nothing shows that this version is not at fault, so the command fails.
		{name: "stop-first-outage-during", keys: stopFirst, outage: atFirstNewResponse, wantStatus: failed,
			wantError: "fails its requests, and stays at revision 2"},
		{name: "a-third-fails", old: "-fail=0.33", updated: "-fail=0.33", wantStatus: failed, hasControl: true},
		{name: "quiet", updated: "-warm-up=20s", interval: 7 * time.Second},
		// These outlast the time for which a container drains.
		{name: "long-polls", old: "-delay=50s", updated: "-delay=50s", pollers: 25},
		{name: "warm-up", updated: "-warm-up=75s", wantStatus: http.StatusServiceUnavailable, hasControl: true},
		// The file never shows the port's number, which would exempt it.
		{name: "uncalled-port", old: "-debug", wantStatus: http.StatusOK},
		{name: "slow-check", updated: "-ready-after=65s", newKeys: slowCheck + "}", wantStatus: http.StatusOK},
		// Docker would call this container unhealthy for a while.
		{name: "late-check", updated: "-ready-after=75s", newKeys: slowCheck + ", interval: 5s}", wantStatus: http.StatusOK},
		{name: "two-migrations", orch: "before: [/site, -h]", others: map[string]string{
			"NAME-admin": server + ", depends_on: [NAME], x-orch: {before: [/site, -h]}",
			"NAME-jobs":  server,
		}},
		// This migration succeeds only once the worker has the new version.
		{name: "migration-needs-worker", orch: migration, keys: "depends_on: {NAME-jobs: {condition: service_healthy}}",
			others: map[string]string{"NAME-jobs": server + ", " + slowCheck + "}"}},
	}
}

// With default settings, none of the rules that judge an update may roll back one of these, or keep it from ending.
func TestUpdateRulesDoNoHarm(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "site")
	c, ctx := startCluster(t, 2, "")

	cases := harmCases()
	for _, tc := range cases {
		if tc.hasControl {
			tc.name += "-control"
			tc.orch = "rollout: {max_errors: 100%}"
			cases = append(cases, tc)
		}
	}

	// The cases mostly wait, so they all run at once, whatever -parallel says.
	var running sync.WaitGroup
	for _, tc := range cases {
		running.Go(func() {
			t.Run(tc.name, func(t *testing.T) {
				own := newCluster(t, ctx, c.Cluster)
				own.image, own.waitTime = image, time.Minute
				tc.run(own)
			})
		})
	}
	running.Wait()
}

func (tc harmCase) run(c *cluster) {
	_, err := tc.deploy(c, "one", tc.old, "")
	c.must(err)

	visitors := tc.startVisitors(c)
	visitors.await("one", 0, 1)
	if tc.outage != noOutage {
		visitors.await("one", http.StatusOK, 100) // in all, the old version does better than the new one
	}
	if tc.outage == beforeUpdate {
		tc.beginOutage(c)
		visitors.await("one", http.StatusInternalServerError, 30)
	}

	var out string
	var applying sync.WaitGroup
	defer applying.Wait()
	applying.Go(func() { out, err = tc.deploy(c, "two", tc.updated, tc.newKeys) })
	if tc.outage == atFirstNewResponse {
		visitors.await("two", 0, 1)
		tc.beginOutage(c)
	}
	applying.Wait()
	c.t.Log(out)

	exit, hasExited := errors.AsType[*exec.ExitError](err)
	if tc.wantError == "" && err != nil {
		c.t.Errorf("apply: %v, want exit code 0", cmp.Or(errors.Unwrap(err), err))
	}
	if tc.wantError != "" && (!hasExited || exit.ExitCode() != 1 || !strings.Contains(out, tc.wantError)) {
		c.t.Errorf("apply: %v, want exit code 1 and %q", errors.Unwrap(err), tc.wantError)
	}
	if tc.wantStatus != 0 && visitors.count("two", tc.wantStatus) == 0 {
		c.t.Errorf("the new version has never responded with status %d", tc.wantStatus)
	}

	expectSecondVersion(c, tc.name)
	for name := range tc.others {
		expectSecondVersion(c, strings.ReplaceAll(name, "NAME", tc.name))
	}
}

// deploy applies a version as a project of its own. It may run in any goroutine.
func (tc harmCase) deploy(c *cluster, version, flag, newKeys string) (output string, err error) {
	join := func(parts ...string) string {
		return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
	}

	file := "name: NAME\nvolumes: {NAME-data: {}}\nservices:\n"
	if tc.outage != noOutage {
		flag = "-database=http://NAME-db:5432/"
		file += "  NAME-db: {image: IMAGE, command: ['-listen=:5432'], expose: [5432]}\n"
	}
	for name, keys := range tc.others {
		file += fmt.Sprintf("  %s: {%s}\n", name, keys)
	}
	file += fmt.Sprintf("  NAME: {%s, x-orch: {%s}}\n",
		join("image: IMAGE", "command: '-version=VERSION "+flag+"'", "expose: [8000]", tc.keys, newKeys),
		join("hosts: [NAME.test]", tc.orch))

	file = strings.NewReplacer("NAME", tc.name, "VERSION", version, "IMAGE", c.image).Replace(file)
	path, err := c.WriteSpec("compose."+tc.name, file)
	if err != nil {
		return "", err
	}
	return c.via.Ctl(c.ctx, "apply", "--yes", "-f", path)
}

func (tc harmCase) beginOutage(c *cluster) {
	c.ctl("exec", tc.name+"-db", "--", "/site", "-get", "http://127.0.0.1:5432/outage")
}

func expectSecondVersion(c *cluster, service string) {
	c.t.Helper()
	history, err := revisionHistory(c.t, c.via, service)
	c.must(err)
	if len(history) != 2 || history[0].Outcome != "good" {
		c.t.Fatalf("history of %s = %+v, want revision 2 as the newest, and good", service, history)
	}

	c.ctl("exec", service, "--", "/site", "-get", "http://127.0.0.1:8000/version?want=two")
}

// harmVisitors counts the responses to the requests of a case.
type harmVisitors struct {
	c    *cluster
	host string

	mu        sync.Mutex
	responses map[versionStatus]int
}

// versionStatus has status 0 for all responses of a version.
type versionStatus struct {
	version string
	status  int
}

// startVisitors sends requests until the test ends.
func (tc harmCase) startVisitors(c *cluster) *harmVisitors {
	v := &harmVisitors{c: c, host: tc.name + ".test", responses: map[versionStatus]int{}}
	ctx := c.t.Context()

	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	for range max(1, tc.pollers) {
		running.Go(func() {
			for tick := time.Tick(cmp.Or(tc.interval, 200*time.Millisecond)); ctx.Err() == nil; <-tick {
				v.visit(ctx)
			}
		})
	}
	return v
}

func (v *harmVisitors) visit(ctx context.Context) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, v.c.via.URL("/"), nil)
	request.Host = v.host
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		return
	}
	response.Body.Close()

	v.mu.Lock()
	defer v.mu.Unlock()

	version := response.Header.Get("X-Version")
	v.responses[versionStatus{version, 0}]++
	v.responses[versionStatus{version, response.StatusCode}]++
}

func (v *harmVisitors) count(version string, status int) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.responses[versionStatus{version, status}]
}

func (v *harmVisitors) await(version string, status, want int) {
	v.c.t.Helper()
	v.c.await("responses of version "+version, func() error {
		if got := v.count(version, status); got < want {
			return fmt.Errorf("%d with status %d, want %d", got, status, want)
		}
		return nil
	})
}
