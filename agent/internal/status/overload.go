package status

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/notify"
	"orch/fsm"
)

// overloadedAfter is how long requests must keep waiting before it is reported. Autoscaling ends a shorter overload.
const overloadedAfter = 30 * time.Second

// overload is a service whose requests keep waiting, and why it gets no more containers.
type overload struct{ service, summary, advice string }

func overloadNotes(v *fsm.State, nodes map[string]api.Measurements, now int64) (notes []fsm.CodedNote) {
	for _, o := range findOverloads(v, nodes, now) {
		notes = append(notes, fsm.NewNotes("overloaded", []fsm.Cause{{Service: o.service}}, o.summary+"; "+o.advice)...)
	}
	return notes
}

func overloadProblems(v *fsm.State, nodes map[string]api.Measurements, now int64) (problems []notify.Problem) {
	for _, o := range findOverloads(v, nodes, now) {
		problems = append(problems, notify.Problem{Key: "overloaded:" + o.service, Summary: o.summary, Advice: o.advice})
	}
	return problems
}

func findOverloads(v *fsm.State, nodes map[string]api.Measurements, now int64) (out []overload) {
	for _, sv := range v.Services {
		if sv.Stopped || sv.Removing || v.IsPreview(sv.Spec.Project) {
			continue
		}

		symptom, overloaded := overloadSymptom(sv, nodes, now)
		if !overloaded {
			continue
		}

		cause, advice := overloadCause(v, sv)
		summary := fmt.Sprintf("service %s is overloaded: %s, and %s", sv.Name, symptom, cause)
		out = append(out, overload{sv.Name, summary, advice})
	}
	return out
}

func overloadSymptom(sv fsm.Service, nodes map[string]api.Measurements, now int64) (symptom string, overloaded bool) {
	for _, node := range nodes {
		if node.Queueing[sv.Name] >= overloadedAfter {
			return "its requests keep waiting in the nodes", true
		}
	}

	// Requests that are not throttled, such as PHP-FPM's connections, wait in the containers.
	workers := sv.Spec.Scale.Workers * sv.Decision.Desired
	if workers > 0 && staysAbove(sv, workers, now) {
		return fmt.Sprintf("it has more requests than workers (%d)", workers), true
	}

	return "", false
}

// staysAbove reports whether a service had more than limit concurrent requests throughout overloadedAfter.
// It compares the means of three parts, so that one burst does not count.
func staysAbove(sv fsm.Service, limit int, now int64) bool {
	const parts = 3
	const part = overloadedAfter / parts

	var busy [parts]time.Duration
	for _, b := range sv.Buckets {
		age := time.Duration(now/1000-1-b.Second) * time.Second
		if age >= 0 && age < overloadedAfter {
			busy[age/part] += time.Duration(b.Busy) * time.Millisecond
		}
	}

	return slices.Min(busy[:]) > time.Duration(limit)*part
}

// overloadCause says why an overloaded service has no more containers, and what to do.
func overloadCause(v *fsm.State, sv fsm.Service) (cause, advice string) {
	scale, desired := sv.Spec.Scale, sv.Decision.Desired
	if serving := len(v.Rotation(sv.Name)); serving < desired {
		cause = fmt.Sprintf("only %d of its %d containers serve", serving, desired)
		return cause, fmt.Sprintf("see 'orchctl ps %s'", sv.Name)
	}
	if volume, has := v.RequiredVolume(sv.Spec); has && scale.Min == scale.Max {
		return "its containers depend on volume " + volume, "give it more workers or a higher resources.cpus"
	}

	switch {
	case scale.Min == scale.Max:
		return fmt.Sprintf("its number of containers is fixed at %d", desired), adviseScale(scale, 2*scale.Max)
	case desired >= scale.Max:
		return fmt.Sprintf("it has reached its scale.max of %d", scale.Max), adviseScale(scale, 2*scale.Max)
	case sv.Manual != 0:
		return fmt.Sprintf("it was scaled to %d by hand", sv.Manual), fmt.Sprintf("run 'orchctl scale %s auto'", sv.Name)
	case v.ScaleLimiter()(sv, desired+1) <= desired:
		return "its project's share or the cluster's addresses allow no more containers", "scale other services down"
	}

	scale.Workers = 0 // if it is set, it is too high
	return fmt.Sprintf("its scaling target asks for no more containers than %d", desired), adviseScale(scale, scale.Max)
}

// adviseScale returns the line to write.
func adviseScale(scale fsm.Scale, newMax int) string {
	const format = "unless it waits for a database, write 'scale: {min: %d, max: %d, workers: %v}'"
	if scale.Workers > 0 {
		return fmt.Sprintf(format, scale.Min, newMax, scale.Workers)
	}
	return fmt.Sprintf(format, scale.Min, newMax, "N") + ", where N is how many requests a container serves at once"
}
