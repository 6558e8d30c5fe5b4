package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/ops/notify"
	"orch/fsm"
	"orch/fsm/appspec"
)

// overloadedAfter is how long requests must keep waiting before it is reported. Autoscaling ends a shorter overload.
const overloadedAfter = 30 * time.Second

// overload is a service whose requests keep waiting, and why it gets no more containers. From outside, too many
// requests and a slow dependency look alike, so no text states either as a fact.
type overload struct{ service, summary, advice string }

func overloadNotes(v *fsm.State, nodes map[string]api.Measurements, now int64) (notes []fsm.CodedNote) {
	if impairedNode(v, nodes, now) != "" {
		return nil // requests may wait because of that node, and more containers would not help
	}

	for _, o := range findOverloads(v, nodes, now) {
		notes = append(notes, fsm.NewNotes("overloaded", []fsm.Cause{{Service: o.service}}, o.summary+"; "+o.advice)...)
	}
	return notes
}

func overloadProblems(v *fsm.State, nodes map[string]api.Measurements, now int64) (problems []notify.Problem) {
	mayBeNode := impairedNode(v, nodes, now) != ""

	for _, o := range findOverloads(v, nodes, now) {
		p := notify.Problem{Key: "overloaded:" + o.service, Summary: o.summary, Advice: o.advice}
		if mayBeNode {
			p = notify.Problem{Key: p.Key, Expected: true}
		}
		problems = append(problems, p)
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

		obstacle, advice := overloadAdvice(v, sv)
		summary := fmt.Sprintf("service %s may be overloaded: %s, and %s", sv.Name, symptom, obstacle)
		out = append(out, overload{sv.Name, summary, waitingCauses(sv.Spec) + "; " + advice + clientsAdvice(sv)})
	}
	return out
}

// explainWaiting adds the possible causes and their remedies to an alert about requests that wait in vain.
// impaired is the result of impairedNode.
func explainWaiting(v *fsm.State, sv fsm.Service, impaired string, alert *api.RequestAlert) {
	if len(v.Rotation(sv.Name)) == 0 {
		return // they wait for a container, which is reported separately
	}
	if impaired != "" {
		alert.Advice += "; the problem of node " + impaired + " may be the cause"
		return
	}

	obstacle, advice := overloadAdvice(v, sv)
	alert.Reason += "; " + waitingCauses(sv.Spec)
	alert.Advice += fmt.Sprintf("; %s (%s)", advice, obstacle) + clientsAdvice(sv)
}

// clientsAdvice is empty for a service that gets only calls by name, which that command leaves out.
func clientsAdvice(sv fsm.Service) string {
	if !sv.Spec.Public() && sv.Spec.PublicPort == 0 && len(sv.Spec.Ports) == 0 {
		return ""
	}
	return fmt.Sprintf("; 'orchctl clients %s' shows who sends them", sv.Name)
}

// waitingCauses names the possible reasons for which the requests of a service wait.
func waitingCauses(spec appspec.Spec) string {
	if spec.MaxInFlight == 0 {
		return "it may wait for a slow dependency, or get too many requests"
	}
	return fmt.Sprintf("it may wait for a slow dependency, get too many requests, or have the wrong max_in_flight (%d)",
		spec.MaxInFlight)
}

// overloadAdvice says why a service has no more containers, and what to do if it gets too many requests.
func overloadAdvice(v *fsm.State, sv fsm.Service) (obstacle, advice string) {
	obstacle, advice = scalingObstacle(v, sv)
	if limit := plan.MaxInFlightAdvice(sv.Spec); limit != "" {
		advice = limit + ", and " + advice
		if v.AtLevel() < fsm.ExplicitSettingsLevel {
			advice = "run 'orchctl upgrade --finish', then " + advice
		}
	}

	return obstacle, "for too many requests, " + advice
}

func overloadSymptom(sv fsm.Service, nodes map[string]api.Measurements, now int64) (symptom string, overloaded bool) {
	for _, node := range nodes {
		if node.Queueing[sv.Name] >= overloadedAfter {
			return "its requests keep waiting in the nodes", true
		}
	}

	// Without max_in_flight, requests wait in the containers, as PHP-FPM's connections always do.
	workers := sv.Spec.Scale.Workers * sv.Decision.Desired
	if workers == 0 || !staysAbove(sv, workers, now) {
		return "", false
	}

	if sv.Spec.Protocol == appspec.TCP {
		return fmt.Sprintf("it has more open connections than workers (%d)", workers), true
	}
	return fmt.Sprintf("it has more requests than workers (%d)", workers), true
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

// scalingObstacle says why a service has no more containers, and how it gets more capacity.
func scalingObstacle(v *fsm.State, sv fsm.Service) (cause, advice string) {
	scale, desired := sv.Spec.Scale, sv.Decision.Desired
	if serving := len(v.Rotation(sv.Name)); serving < desired {
		cause = fmt.Sprintf("only %d of its %d containers serve", serving, desired)
		return cause, fmt.Sprintf("see 'orchctl ps %s'", sv.Name)
	}
	if sv.Manual != 0 {
		cause = fmt.Sprintf("it was scaled to %d by hand", sv.Manual)
		if _, highest := v.ManualRange(sv.Newest()); sv.Manual >= scale.Max && highest > scale.Max {
			return cause, fmt.Sprintf("run 'orchctl scale %s %d'", sv.Name, min(2*sv.Manual, highest))
		}
		return cause, fmt.Sprintf("run 'orchctl scale %s auto', which allows up to %d", sv.Name, scale.Max)
	}
	if v.ScaleLimiter()(sv, desired+1) <= desired {
		return "its project's share or the cluster's addresses allow no more containers", "scale other services down"
	}

	if desired < scale.Max {
		cause = fmt.Sprintf("its scaling target asks for no more containers than %d", desired)
		if scale.Workers > 0 || scale.InFlight > 0 {
			return cause, "lower its scaling target to how many requests a container serves at once"
		}
		return cause, "write 'workers: W' in its scale" + workersMeaning
	}

	cause = fmt.Sprintf("it has reached its scale.max of %d", scale.Max)
	if scale.Min == scale.Max {
		cause = fmt.Sprintf("its number of containers is fixed at %d", desired)
	}
	return cause, adviseHigherMax(v, sv.Spec)
}

const workersMeaning = ", where W is how many requests a container serves at once"

// adviseHigherMax names only the keys to change, so that the others stay.
func adviseHigherMax(v *fsm.State, spec appspec.Spec) string {
	scale := spec.Scale
	mayBeFixedOnPurpose := scale.Min == scale.Max && (len(spec.Volumes) > 0 || v.StopsFirst(spec))
	if mayBeFixedOnPurpose || scale.Max >= appspec.MaxContainers {
		return "give each container more workers or a higher resources.cpus"
	}

	advice := fmt.Sprintf("write 'max: %d'", min(2*scale.Max, appspec.MaxContainers))
	if cmp.Or(scale.Workers, scale.InFlight, scale.CPU) == 0 {
		return advice + " and 'workers: W' in its scale" + workersMeaning
	}
	return advice + " in its scale"
}
