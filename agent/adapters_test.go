package agent

import (
	"context"
	"reflect"
	"testing"

	"orch/agent/engine"
	"orch/agent/worker"
	"orch/fsm"
)

// recordingEngine records the spec that it is asked to run.
type recordingEngine struct {
	containerEngine
	spec engine.Spec
}

func (e *recordingEngine) Run(_ context.Context, s engine.Spec) (engine.Container, error) {
	e.spec = s
	return engine.Container{}, nil
}

func TestEveryWorkerSpecFieldReachesTheEngine(t *testing.T) {
	s := worker.Spec{
		Name: "a", Image: "b", ImageID: "c", Labels: map[string]string{"d": "e"}, Env: []string{"F=g"}, Entrypoint: []string{"h"}, Command: []string{"i"},
		WorkingDir: "j", StopSignal: "k", Tmpfs: []string{"l"}, Writable: true, Capabilities: []string{"m"}, HostIP: "n", HostPort: 1, ContainerPort: 2, Unpublished: true,
		MemoryBytes: 3, NanoCPUs: 4, PidsLimit: 5, Mounts: []worker.Mount{{Source: "o", Target: "p"}}, User: "q", LogMaxSize: "r", LogMaxFiles: 6, DNS: []string{"s"}, Search: []string{"t"}, Hosts: []string{"u"},
		WaitForSlot: func() error { return nil }, StartWhenPortFree: true,
		Hostname: "v", Init: true, InitOptional: true, ShmBytes: 7, Ulimits: map[string]fsm.Ulimit{"w": {}}, OwnedFiles: []worker.OwnedFile{{Path: "x"}},
		SwapBytes: 8, TmpfsOptions: map[string]string{"l": "exec"}, ImageTmp: true, AllowSetuid: true, TTY: true, StdinOpen: true,
		Groups: []string{"y"}, Sysctls: map[string]string{"z": "1"}, NoNetwork: true,
	}
	e := &recordingEngine{}
	if _, err := (workerEngineAdapter{e}).Run(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	want, got := reflect.ValueOf(s), reflect.ValueOf(e.spec)
	for i := range want.NumField() {
		name := want.Type().Field(i).Name
		if name == "Room" || name == "Heir" || name == "Talks" || name == "Attach" { // deprecated, or not the worker's
			continue
		}
		if want.Field(i).IsZero() || got.FieldByName(name).IsZero() {
			t.Errorf("%s: the worker passed %v, but the engine got %v", name, want.Field(i), got.FieldByName(name))
		}
	}
}
