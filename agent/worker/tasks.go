package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
)

// LabelTask marks the container of a command that runs before a roll-out: it has no row.
const LabelTask = "orch.task"

// labelGrace is the grace period of such a command, which may outlive its service.
const labelGrace = "orch.grace"

// taskKey is one attempt at such a command.
type taskKey struct {
	service string
	build   uint64
	attempt int
}

func (k taskKey) label() string {
	return strconv.FormatUint(k.build, 10) + "-" + strconv.Itoa(k.attempt)
}

func currentTask(sv fsm.Service) taskKey { return taskKey{sv.Name, sv.Task.Build, sv.Task.Attempt} }

// taskKeyOf reports false for every container but that of a before command.
func taskKeyOf(c Container) (taskKey, bool) {
	k := taskKey{service: c.Labels[LabelService]}
	_, err := fmt.Sscanf(c.Labels[LabelTask], "%d-%d", &k.build, &k.attempt)
	return k, err == nil && k.label() == c.Labels[LabelTask]
}

const (
	// taskInterval is how often a command is looked at that runs.
	taskInterval = 200 * time.Millisecond
	// taskReasonLines is how much of its last output a command is judged by, in lines.
	taskReasonLines = 10
	// unlabeledGrace is the default of grace, for a command that an earlier release started.
	unlabeledGrace = 10 * time.Second
)

// taskState reports whether the cluster waits for this node to report the end of a task, and whether
// the task should continue.
func (w *Worker) taskState(k taskKey) (sv fsm.Service, awaited, wanted bool) {
	v := w.views.View()
	sv, _ = v.Service(k.service)
	ours := currentTask(sv) == k && sv.Task.Node == w.cfg.Node && sv.Task.Phase == fsm.Running
	wanted = ours && v.TaskWanted(sv)
	return sv, wanted || ours && v.AtLevel() >= fsm.TaskLevel, wanted
}

// reconcileTasks starts a goroutine for each before command that this node is to run or has a container of,
// and returns the containers that have rows. It is for passes alone.
func (w *Worker) reconcileTasks(ctx context.Context, list []Container) (rows []Container) {
	var keys []taskKey
	for _, sv := range w.views.View().Services {
		if sv.Task.Node != w.cfg.Node {
			continue
		}
		if _, awaited, _ := w.taskState(currentTask(sv)); awaited {
			keys = append(keys, currentTask(sv))
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range list {
		switch k, isTask := taskKeyOf(c); {
		case c.Labels[LabelTask] == "":
			rows = append(rows, c)
		case isTask:
			keys = append(keys, k)
		case w.oneOffs[c.Labels[LabelTask]] != c.Labels[LabelService]: // what a former life of this daemon has left
			w.ops.Go(func() { w.kill(ctx, c) }) // the next pass tries again
		}
	}
	for _, k := range keys {
		if w.activeTasks[k] {
			continue
		}
		w.activeTasks[k] = true
		w.ops.Go(func() {
			w.superviseTask(ctx, k)
			w.mu.Lock()
			delete(w.activeTasks, k)
			w.mu.Unlock()
			w.wake()
		})
	}
	return rows
}

// superviseTask runs a command for as long as it is wanted, stops it otherwise, reports its end and removes
// its container. What is cut off by the end of this daemon goes on, and the next one waits for it.
func (w *Worker) superviseTask(ctx context.Context, k taskKey) {
	end := fsm.EndTask{Service: k.service, Build: k.build, Attempt: k.attempt, Node: w.cfg.Node}
	ended := false
	w.retryTask(ctx, k, func() (err error) {
		ended, err = w.runTask(ctx, k, &end)
		return err
	})
	if !ended {
		w.retryTask(ctx, k, func() error { return w.stopTask(ctx, k) })
		end.Canceled, end.Reason = true, "canceled: it was stopped before it had finished"
	}
	// Until the view shows the report, a pass would start the command again.
	for n := 1; ctx.Err() == nil; n++ {
		if _, awaited, _ := w.taskState(k); !awaited || end.Canceled && w.views.View().AtLevel() < fsm.TaskLevel {
			break
		}
		limited, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := w.proposer.Propose(limited, end)
		cancel()
		if err != nil && !errors.Is(err, fsm.ErrStale) {
			w.log.Debug("end of a before command not reported yet", "service", k.service, "reason", err)
		}
		sleep(ctx, backoff(n))
	}
	if ended {
		w.retryTask(ctx, k, func() error { return w.removeTask(ctx, k) })
	}
}

func (w *Worker) retryTask(ctx context.Context, k taskKey, step func() error) {
	for n := 1; ctx.Err() == nil; n++ {
		err := step()
		if err == nil || ctx.Err() != nil {
			return
		}
		if n == 1 {
			w.log.Warn("a command before a roll-out is tried again", "service", k.service, "reason", err)
		}
		sleep(ctx, backoff(n))
	}
}

func (w *Worker) taskContainers(ctx context.Context, k taskKey) ([]Container, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return w.engine.List(ctx, w.taskLabels(fsm.Spec{Name: k.service}, k.label()))
}

// runTask returns true when the command has a result, which it writes to end, and false when it is
// not wanted any more. An error is the engine's.
func (w *Worker) runTask(ctx context.Context, k taskKey, end *fsm.EndTask) (ended bool, err error) {
	for started := false; ; {
		found, err := w.taskContainers(ctx, k)
		sv, _, wanted := w.taskState(k)
		switch {
		case err != nil:
			return false, err
		case !wanted: // even if it has exited: an earlier orchd may have sent the stop signal
			return false, nil
		case len(found) > 0 && found[0].State == stateExited:
			w.saveTaskOutput(k, w.readTaskOutput(ctx, found[0]))
			end.Good, end.Reason = found[0].ExitCode == 0, fsm.Brief(w.taskExitReason(ctx, found[0]), 0)
			return true, nil
		case len(found) == 0 && started:
			end.Reason = "somebody has removed its container"
			return true, nil
		case len(found) > 0 && found[0].State != stateCreated:
			started = true
		case !started && !w.hasOtherTask(k):
			failure, err := w.startTask(ctx, k, sv.Newest())
			if err != nil || failure != "" {
				end.Reason = fsm.Brief(failure, 0)
				return err == nil, err
			}
			started = true
			continue
		}
		if !sleep(ctx, taskInterval) {
			return false, context.Cause(ctx)
		}
	}
}

// hasOtherTask reports whether an earlier command of the service is still being stopped here. The
// cluster does not know of one that ran while this node counted as lost.
func (w *Worker) hasOtherTask(k taskKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for other := range w.activeTasks {
		if other != k && other.service == k.service {
			return true
		}
	}
	return false
}

// startTask returns why the command cannot run, or an error if that is worth another try.
func (w *Worker) startTask(ctx context.Context, k taskKey, revision fsm.Revision) (failure string, err error) {
	w.log.Info("command before a roll-out", "service", k.service, "build", k.build, "attempt", k.attempt)
	if len(revision.Spec.Before) == 0 { // below fsm.TaskLevel, removing it does not supersede the task
		return "it was removed from the spec", nil
	}
	row := fsm.Container{Service: k.service, Generation: k.build<<16 | uint64(k.attempt), Node: w.cfg.Node, Image: revision.Spec.Image, ImageID: revision.ImageID, Build: revision.Build}
	spec, err := w.prepareSpec(ctx, row, revision)
	if err == nil {
		spec.setOneOffCommand(w.taskLabels(revision.Spec, k.label()), revision.Spec.Before)
		spec.Labels[labelGrace] = time.Duration(revision.Spec.Grace).String()
		limited, cancel := context.WithTimeout(ctx, runTimeout)
		_, err = w.engine.Run(limited, spec)
		cancel()
	}
	if err != nil {
		if v := w.classifyStartError(ctx, row, err); !v.retry {
			return v.reason, nil
		}
	}
	return "", err
}

// stopTask sends the stop signal, and kills the command after its grace period. The engine removes
// the container at once then, so its output is read meanwhile.
func (w *Worker) stopTask(ctx context.Context, k taskKey) error {
	found, err := w.taskContainers(ctx, k)
	if err != nil || len(found) == 0 {
		return err
	}
	c := found[0]
	grace, err := time.ParseDuration(c.Labels[labelGrace])
	if err != nil {
		grace = unlabeledGrace
	}
	w.log.Info("stopping a before command that is not wanted any more", "service", k.service, "container", c.Name, "grace", grace)
	finish := w.followTaskOutput(ctx, c)
	err = w.stop(ctx, c, grace)
	w.saveTaskOutput(k, finish())
	return err
}

func (w *Worker) removeTask(ctx context.Context, k taskKey) error {
	found, err := w.taskContainers(ctx, k)
	for _, c := range found {
		err = errors.Join(err, w.kill(ctx, c))
	}
	return err
}

// stoppingTasks are the keys of the before commands in list that still run although they are not wanted.
func (w *Worker) stoppingTasks(list []Container) (keys []taskKey) {
	for _, c := range list {
		if k, isTask := taskKeyOf(c); isTask && c.alive() {
			if _, _, wanted := w.taskState(k); !wanted {
				keys = append(keys, k)
			}
		}
	}
	return keys
}

// taskMayWrite reports whether a command that is being stopped may have a volume of sv mounted.
func (t passSnapshot) taskMayWrite(sv fsm.Service) bool {
	return slices.ContainsFunc(t.stopping, func(k taskKey) bool {
		other, known := t.view.Service(k.service)
		return !known || k.service == sv.Name || slices.ContainsFunc(sv.Spec.Volumes, func(v fsm.Volume) bool {
			_, mounts := other.TaskRevision().Spec.Volume(v.Name)
			return mounts
		})
	})
}

// taskLabels mark a container of a service that has no row.
func (w *Worker) taskLabels(s fsm.Spec, id string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, s.Labels)
	maps.Copy(labels, w.nodeLabels())
	labels[LabelService], labels[LabelTask] = s.Name, id
	return labels
}

// setOneOffCommand has a container run another command, which nobody connects to.
func (s *Spec) setOneOffCommand(labels map[string]string, command []string) {
	s.Labels, s.Entrypoint, s.Command, s.Unpublished = labels, command[:1], command[1:], true
}

// taskExitReason says how a command ended, with its last words.
func (w *Worker) taskExitReason(ctx context.Context, c Container) string {
	why := fmt.Sprintf("exit code %d", c.ExitCode)
	if c.Reason != "" {
		why += ", " + c.Reason
	}
	var out bytes.Buffer
	if w.engine.Logs(ctx, c.ID, Output{Lines: taskReasonLines}, &out) == nil && c.ExitCode != 0 {
		if output := strings.Join(strings.Fields(strings.ToValidUTF8(out.String(), "")), " "); output != "" {
			why += ": " + output
		}
	}
	return why
}
