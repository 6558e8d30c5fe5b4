package docker

import (
	"archive/tar"
	"os"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

func TestContainerThatCannotBeInspectedIsRemoved(t *testing.T) {
	ctx := t.Context()
	d, e := dockerOfKind(t, testutil.InstalledEngine)
	failOn(t, d.Load(ctx, imageArchive(t, tar.Header{Name: "program", Size: 1})))
	links := engineFiles(e, "link")
	if len(links) == 0 {
		testutil.NotApplicable(t, "the installed engine does not use an overlay driver of the classic store")
	}
	for _, path := range links { // as a power cut leaves them
		failOn(t, os.Truncate(path, 0))
	}
	kept := t.TempDir()
	d.ConfigureVolumes(VolumeConfig{Dir: kept, KeepIn: func(map[string]string) string { return kept }})

	id, err := e.Docker(ctx, "create", "--name", "damaged", "test:1", "/program")
	failOn(t, err)
	if _, err := d.api().ContainerInspect(ctx, id); err == nil {
		t.Fatal("the engine can inspect the damaged container, so this test shows nothing")
	}
	if c, err := d.Inspect(ctx, "damaged"); err != nil || c.ID != id || c.ExitCode == 0 {
		t.Errorf("inspect = %+v, %v; want container %.12s without a successful exit", c, err, id)
	}
	if err := d.Stop(ctx, id, time.Second); err != nil {
		t.Errorf("stop: %v", err)
	}

	spec := engine.Spec{Name: "next", Image: "test:1", Entrypoint: []string{"/program"},
		HostIP: enginetest.Service.Addr, HostPort: testutil.ReservePort(), ContainerPort: 80}
	failOn(t, spec.Validate())
	if _, err := d.Run(ctx, spec); err == nil {
		t.Error("a container of the damaged image has started")
	}
	if left, err := d.List(ctx, nil); err != nil || len(left) > 0 {
		t.Errorf("containers = %+v, %v; want none", left, err)
	}
}
