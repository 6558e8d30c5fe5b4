package compose

import (
	"cmp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// convertTasks completes the before command and the jobs of a draft that has its x-orch keys. It must precede
// sealArguments, which finds secrets only in lists.
func (cr *converter) convertTasks(s types.ServiceConfig, d specDraft) {
	before, _ := d.stringList("before")
	hasTasks := len(before) > 0

	jobs := specfile.MappingValue(d.root, "jobs")
	for i := 1; jobs != nil && jobs.Kind == yaml.MappingNode && i < len(jobs.Content); i += 2 {
		command := specfile.MappingValue(jobs.Content[i], "command")
		_ = specfile.SplitCommand(command) // the parser of the spec reports the error
		hasTasks = true
	}

	declared := specfile.MappingValue(d.root, "task_entrypoint")
	if hasTasks && (declared == nil || declared.ShortTag() == "!!null") {
		cr.deriveTaskEntrypoint(s, d)
	}
}

// deriveTaskEntrypoint gives tasks the service's entrypoint, unless they have been written to run without one.
func (cr *converter) deriveTaskEntrypoint(s types.ServiceConfig, d specDraft) {
	const advice = "to use the service's, as 'docker compose run' does, set task_entrypoint: [" +
		appspec.InheritEntrypoint + "]"

	at := []string{"services", s.Name, "x-orch"}
	running, _ := cr.runningSpec(s.Name)
	isStoredWithout := running.HasTasks() && len(running.TaskEntrypoint) == 0
	switch {
	case cmp.Or(cr.cluster.Level, fsm.NewestLevel) < fsm.SafeDefaultsLevel:
		cr.explain("before and jobs run without an entrypoint; "+advice+" after "+finishUpgrade, at...)
	case isStoredWithout || slices.Contains(cr.input.TasksWithoutEntrypoint, cr.serviceName(s.Name)):
		cr.explain("before and jobs still run without an entrypoint; "+advice, at...)
	default:
		d.set(cr.lines.lineOf(at...), []string{appspec.InheritEntrypoint}, "task_entrypoint")
	}
}
