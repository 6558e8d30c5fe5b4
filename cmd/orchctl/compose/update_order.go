package compose

import (
	"cmp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// startFirst is the rollout.order with which x-orch undoes convertUpdateOrder. Only the spec of a possible
// worker keeps it, because it is the default of the others.
const startFirst = appspec.StartFirst

const startFirstCost = "the old and the new container run together in each update"

// convertUpdateOrder sets rollout.order from deploy.update_config.order, or else from the image.
func (cr *converter) convertUpdateOrder(s types.ServiceConfig, d specDraft) {
	at := []string{"services", s.Name, "deploy", "update_config", "order"}
	order := writtenUpdateOrder(s)
	if !cr.upgraded() {
		if order == appspec.StopFirst {
			cr.addNote("ignored: "+applyAfterUpgrade, at...)
		}
		return
	}

	if order == appspec.StopFirst {
		d.set(cr.lines.lineOf(at...), appspec.StopFirst, "rollout", "order")
		cr.explain("each container stops before its replacement starts, so a single container pauses in each update, "+
			"and a broken version is down until it is rolled back", at...)
		return
	}

	if order == startFirst {
		if !slices.ContainsFunc(s.Volumes, mayHoldData) {
			cr.explain(startFirstCost, at...)
			return
		}
		if !cr.stopsFirstForImage(s) {
			cr.explain(startFirstCost+", unless a volume requires stop-first", at...)
			return
		}
		cr.addNote("ignored: two containers of this image could damage the data in its volumes", at...)
	}

	if cr.stopsFirstForImage(s) {
		d.set(cr.lines.lineOf("services", s.Name, "image"), appspec.StopFirst, "rollout", "order")
	}
}

// markWorker lets a service become a worker, unless its file asks for startFirst.
func (cr *converter) markWorker(s types.ServiceConfig, spec *appspec.Spec) {
	if !spec.MayBeWorker() || cmp.Or(cr.cluster.Level, fsm.NewestLevel) < fsm.ExplicitSettingsLevel {
		return
	}

	rollout, _ := extensionOf(s)["rollout"].(map[string]any)
	if rollout["order"] == startFirst || writtenUpdateOrder(s) == startFirst {
		spec.Rollout.Order = cmp.Or(spec.Rollout.Order, startFirst)
		return
	}

	spec.Source.Marks.AllowsWorker = true
}

func mayHoldData(v types.ServiceVolumeConfig) bool {
	return !v.ReadOnly && v.Type != types.VolumeTypeTmpfs
}

// writtenUpdateOrder returns deploy.update_config.order, or "" if x-orch overrides it.
func writtenUpdateOrder(s types.ServiceConfig) string {
	rollout, _ := extensionOf(s)["rollout"].(map[string]any)
	if _, overridden := rollout["order"]; overridden || s.Deploy == nil || s.Deploy.UpdateConfig == nil {
		return ""
	}
	return s.Deploy.UpdateConfig.Order
}

// stopsFirstForImage reports whether a service has a well-known stateful image, whose clients would otherwise be split
// between two containers with different data. A service that already runs such an image keeps its order.
func (cr *converter) stopsFirstForImage(s types.ServiceConfig) bool {
	running, _ := cr.runningSpec(s.Name)
	keepsStartFirst := statefulImages.has(running.Image) && running.Rollout.Order != appspec.StopFirst
	return statefulImages.has(s.Image) && !keepsStartFirst
}

// removeStartFirst removes rollout.order if x-orch has set it to startFirst.
func (d specDraft) removeStartFirst() {
	if rollout := specfile.MappingValue(d.root, "rollout"); rollout != nil {
		if order := specfile.MappingValue(rollout, "order"); order != nil && order.Value == startFirst {
			specfile.RemoveKey(rollout, "order")
		}
	}
}
