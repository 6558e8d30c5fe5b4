package agent

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// removedMark is in the name of every project, service, host and volume that the test removes.
const removedMark = "bygone"

// keptFields may remember what has been removed. Add one only if it has a limit or an expiry.
var keptFields = map[string]string{
	"fsm.State.Events":            "at most fsm.MaxEvents",
	"fsm.State.ReservedAddresses": "documented",
	"fsm.State.Histories":         "a project's latest deployments",
	"fsm.Project.Names":           "at most fsm.MaxProjectNames, and gone with the project",
	"engine.Spec.Hosts":           "the /etc/hosts of a spare, from when it was created",
	"fsm.SeparatedProject.Names":  "what the names in a project's files stand for",
	"archive.Archive.services":    "kept logs",
	"archive.Archive.saved":       "kept logs",
	"runner.Runner.exits":         "for exitEventRetention",
	"runner.pinTracker.ended":     "for pinRetry",
	"runner.Runner.witness":       "for exitEventRetention",
}

// keptFiles are those with a documented lifetime. A service's logs stay as long as its project.
var keptFiles = regexp.MustCompile(`^(audit/|volumes/\.markers/|(logs|requests|last-words)/shop-jobs-)`)

// lateFiles can appear at any time: statistics after a minute, and requests once one has failed or was slow.
var lateFiles = regexp.MustCompile(`^(stats/|requests)`)

func TestRemovedPreviewsAreForgotten(t *testing.T) {
	testutil.SlowTier(t)
	checkForgetting(t, 10, "busybox", func(c *Config) {
		c.ProcessImages = map[string]string{"busybox": busybox(t)}
	})
}

func TestRemovedPreviewsAreForgottenWithDocker(t *testing.T) {
	checkForgetting(t, 4, busyboxImage(t), func(c *Config) { c.Engine, c.ProcessImages = "docker", nil })
}

func checkForgetting(t *testing.T, previews int, image string, configure func(*Config)) {
	s := startShop(t, image, configure)
	s.waitForSavedView() // both runs that are compared begin with one
	s.stop()
	s.start()
	s.waitUntilServed("shop.example.test")
	s.churn(0, 1) // creates whatever is created at its first use
	s.waitForSpare()
	s.waitUntilSettled()
	s.stop()
	sizesBefore := walkObjects(s.node, keptFields).sizes
	s.start()
	s.waitUntilServed("shop.example.test")
	s.waitUntilSettled() // a node can serve before its volume loops have started
	before := s.measure()

	s.churn(1, previews)
	s.waitFor("it is back where it was", func(context.Context) error {
		return s.measure().growthSince(before, previews)
	})
	s.waitUntilSettled()
	s.stop()
	after := walkObjects(s.node, keptFields)
	for field, texts := range after.texts {
		if i := slices.IndexFunc(texts, hasRemovedMark); i >= 0 {
			t.Errorf("%s still has %q", field, texts[i])
		}
	}
	for field, size := range after.sizes {
		if size-sizesBefore[field] >= previews {
			t.Errorf("%s has grown from %d to %d elements with %d previews", field, sizesBefore[field], size, previews)
		}
	}
	if !slices.Contains(after.texts["proxy.Proxy.stats"], "shop-web") {
		t.Error("the walk has not found the proxy's counters of the service that stays")
	}
}

func hasRemovedMark(text string) bool { return strings.Contains(text, removedMark) }

// footprint is what can be seen of a node while it runs.
type footprint struct {
	names                   []string // of files, series of services, and Docker's objects
	goroutines, descriptors int
}

func (s *shop) measure() footprint {
	descriptors, err := os.ReadDir("/proc/self/fd")
	s.must(err)
	f := footprint{goroutines: runtime.NumGoroutine(), descriptors: len(descriptors)}
	s.must(fs.WalkDir(os.DirFS(s.cfg.DataDir), ".", func(path string, _ fs.DirEntry, _ error) error {
		isOfSurvivor := lateFiles.MatchString(path) && !hasRemovedMark(path)
		if !keptFiles.MatchString(path) && !isOfSurvivor {
			f.names = append(f.names, "file "+path)
		}
		return nil
	}))
	families, err := s.metrics.Gather()
	s.must(err)
	for _, family := range families {
		for _, metric := range family.Metric {
			if labels := fmt.Sprint(metric.Label); hasRemovedMark(labels) {
				f.names = append(f.names, "series "+family.GetName()+labels)
			}
		}
	}
	if s.cfg.Engine == "docker" {
		own := "label=orch.node=" + s.cfg.NodeID
		listed := dockerCLI(s.t, "ps", "-a", "-f", own, "--format", "{{.Names}}") + "\n" +
			dockerCLI(s.t, "network", "ls", "-f", own, "--format", "{{.Name}}")
		left := slices.DeleteFunc(strings.Fields(listed), func(n string) bool { return !hasRemovedMark(n) })
		f.names = append(f.names, left...)
	}
	return f
}

// growthSince tolerates less than one goroutine and descriptor for each preview, such as idle connections.
func (f footprint) growthSince(before footprint, previews int) error {
	left := slices.DeleteFunc(f.names, func(name string) bool {
		return slices.Contains(before.names, name) && !hasRemovedMark(name)
	})
	switch {
	case len(left) > 0:
		return fmt.Errorf("left behind:\n%s", strings.Join(left, "\n"))
	case f.goroutines-before.goroutines >= previews:
		return fmt.Errorf("%d goroutines, from %d", f.goroutines, before.goroutines)
	case f.descriptors-before.descriptors >= previews:
		return fmt.Errorf("%d file descriptors, from %d", f.descriptors, before.descriptors)
	}
	return nil
}

// waitForSavedView waits until the saved view has the service that stays. A view is saved only once a second.
func (s *shop) waitForSavedView() {
	dir := &datadir.Dir{Path: s.cfg.DataDir}
	s.waitFor("the saved view has shop-web", func(context.Context) error {
		v, err := dir.LoadView()
		if err != nil {
			return err
		}
		return unless(v != nil && len(v.Rows("shop-web")) > 0)
	})
}

// waitForSpare waits for the spare of the service that stays, which would count as growth if it came later.
func (s *shop) waitForSpare() {
	if s.cfg.Engine != "docker" {
		return
	}

	s.waitFor("shop-web has a spare", func(context.Context) error {
		names := dockerCLI(s.t, "ps", "-a", "-f", "label=orch.node="+s.cfg.NodeID, "-f", "label=orch.service=shop-web",
			"--format", "{{.Names}}")
		return unless(strings.Contains(names, "-spare"))
	})
}

// waitUntilSettled waits until each loop has started, and each that forgets has had its turn.
func (s *shop) waitUntilSettled() {
	since := time.Now()
	s.waitFor("the intervals have passed", func(context.Context) error {
		return unless(time.Since(since) > forgetInterval+2*time.Second)
	})
}

// churn creates previews, uses them and removes them. Previews have no jobs, so the parent gets a service
// with a job for each.
func (s *shop) churn(first, count int) {
	ctx := s.t.Context()
	var names []string
	for i := range count {
		name := fmt.Sprint(removedMark, first+i)
		_, err := s.PutPreview(ctx, "shop", name, api.PreviewRequest{})
		s.must(err)
		s.must(s.Apply(ctx, s.previewSpec(name), api.ApplyOptions{}))
		jobs := s.spec("shop", "jobs-"+name, "")
		jobs.Jobs = map[string]appspec.Job{"report": {Schedule: "0 0 1 1 *", Command: []string{"echo", "done"}}}
		s.must(s.Apply(ctx, jobs, api.ApplyOptions{}))
		names = append(names, name)
	}
	for _, name := range names {
		s.waitUntilServed(name + "-shop.example.test")
		s.waitForContainer("shop-jobs-" + name)
		_, err := s.RunJob(ctx, "shop-jobs-"+name, "report")
		s.must(err)
		if s.cfg.Engine == "docker" { // a one-off container, and a call by name
			s.run("shop-"+name+"-web", "wget", "-q", "-O", "-", "http://web/index.html")
		}
	}
	for _, name := range names {
		s.waitForJob("shop-jobs-" + name) // as a plain process, it fails to start
		s.must(s.RemovePreview(ctx, "shop", name))
		s.must(s.Delete(ctx, "shop-jobs-"+name))
	}
	s.waitFor("they are removed", func(ctx context.Context) error {
		previews, err := s.Previews(ctx)
		rows, rowsErr := s.PS(ctx)
		if len(previews) > 0 || len(rows) > 1 {
			return fmt.Errorf("%d previews and %d containers are left", len(previews), len(rows))
		}
		return cmp.Or(err, rowsErr)
	})
}

// previewSpec has a volume and a before command, and crashes at its first start.
func (s *shop) previewSpec(name string) appspec.Spec {
	spec := s.spec("shop-"+name, "web", name+"-shop.example.test")
	volume := "shop-" + name + "-data"
	spec.Volumes = []appspec.Volume{{Name: volume, Target: "/data"}}
	spec.Separated.Volumes = map[string]string{"data": volume}
	spec.Env["DATA"] = "/data"
	spec.Command[2] = `[ -e $DATA/crashed ] || { : >$DATA/crashed; echo crash; exit 1; }; ` + spec.Command[2]
	spec.Sticky = true
	if s.cfg.Engine == "docker" {
		spec.Before = []string{"echo", "migrated"}
	}
	return spec
}
