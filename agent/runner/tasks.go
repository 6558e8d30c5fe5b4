package runner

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

	"orch/agent/lib/backoff"
	"orch/agent/lib/disk"
	"orch/fsm"
	"orch/fsm/appspec"
)

// LabelTask marks the container of a before command, a job or a one-off command. Such a container
// has no row.
const LabelTask = "orch.task"

// labelGrace holds the grace period of a container, which may outlive its service.
const labelGrace = "orch.grace"

// taskKey identifies one attempt at a before command, or one run of a job.
type taskKey struct {
	service string
	job     string // empty for a before command
	build   uint64 // for a job, the ID of the run
	attempt int    // 0 for a job
}

// label returns BUILD-ATTEMPT, or RUN-0-JOB.
func (k taskKey) label() string {
	label := strconv.FormatUint(k.build, 10) + "-" + strconv.Itoa(k.attempt)
	if k.job != "" {
		label += "-" + k.job
	}
	return label
}

func currentTask(sv fsm.Service) taskKey {
	return taskKey{service: sv.Name, build: sv.Task.Build, attempt: sv.Task.Attempt}
}

// taskKeyOf returns a container's task key, or false if it runs neither a before command nor a job.
func taskKeyOf(c Container) (taskKey, bool) {
	return parseTaskLabel(c.Labels[LabelService], c.Labels[LabelTask])
}

func parseTaskLabel(service, label string) (taskKey, bool) {
	k := taskKey{service: service}
	n, _ := fmt.Sscanf(label, "%d-%d-%s", &k.build, &k.attempt, &k.job)
	return k, n >= 2 && k.label() == label
}

const (
	// taskInterval is how often a running command is polled.
	taskInterval = 200 * time.Millisecond
	// taskReasonLines is how many of a failed command's last lines go into its reason.
	taskReasonLines = 10
	// unlabeledGrace is the default grace period, used for a command that an earlier release
	// started.
	unlabeledGrace = 10 * time.Second
)

// taskState reports whether the cluster waits for this node to report the end of a task, and whether
// the task should continue.
func (w *Worker) taskState(k taskKey) (sv fsm.Service, awaited, wanted bool) {
	v := w.views.View()
	sv, _ = v.Service(k.service)
	if k.job != "" {
		awaited, wanted = w.jobState(sv, k)
		return sv, awaited, wanted
	}
	ours := currentTask(sv) == k && sv.Task.Node == w.cfg.Node && sv.Task.Phase == fsm.Running
	wanted = ours && v.TaskWanted(sv)
	awaited = wanted || (ours && v.AtLevel() >= fsm.TaskLevel)
	return sv, awaited, wanted
}

// reconcileTasks starts a goroutine for each before command and job that this node should run or
// has a container for, and returns the containers that belong to rows. Only passes call it.
func (w *Worker) reconcileTasks(ctx context.Context, list []Container) (rows []Container) {
	w.sweepJobOutput()
	var keys []taskKey
	for _, sv := range w.views.View().Services {
		keys = append(keys, w.activeRuns(sv)...)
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
		case w.oneOffs[c.Labels[LabelTask]] != c.Labels[LabelService]: // left by an earlier run of the daemon
			w.ops.Go(func() { w.kill(ctx, c) }) // on failure, the next pass retries
		}
	}

	for _, k := range keys {
		if w.activeTasks[k] {
			continue
		}

		w.activeTasks[k] = true
		w.ops.Go(func() {
			if k.job != "" {
				w.superviseJob(ctx, k)
			} else {
				w.superviseTask(ctx, k)
			}
			w.mu.Lock()
			delete(w.activeTasks, k)
			w.mu.Unlock()
			w.wake()
		})
	}

	return rows
}

// superviseTask runs a command for as long as it is wanted and stops it otherwise. It then reports
// the result and removes the container. If the daemon exits first, the command keeps running and
// the next daemon waits for it.
func (w *Worker) superviseTask(ctx context.Context, k taskKey) {
	end := fsm.EndTask{Service: k.service, Build: k.build, Attempt: k.attempt, Node: w.cfg.Node}
	ended := false
	w.retryTask(ctx, k, func() (err error) {
		ended, err = w.runTask(ctx, k, &end)
		return err
	})
	if !ended {
		w.retryTask(ctx, k, func() error { return w.stopTask(ctx, k) })
		end.Canceled, end.Reason = true, "canceled: stopped before it finished"
	}
	if !end.Canceled || w.views.View().AtLevel() >= fsm.TaskLevel {
		w.reportTaskEnd(ctx, k, end)
	}
	if ended {
		w.retryTask(ctx, k, func() error { return w.removeTask(ctx, k) })
	}
}

// reportTaskEnd proposes end until the view shows it. Before that, a pass would find the command
// unfinished.
func (w *Worker) reportTaskEnd(ctx context.Context, k taskKey, end fsm.Command) {
	for n := 1; ctx.Err() == nil; n++ {
		if _, awaited, _ := w.taskState(k); !awaited {
			return
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := w.proposer.Propose(timeoutCtx, end)
		cancel()
		if err != nil && !errors.Is(err, fsm.ErrStale) {
			w.log.Debug("failed to report result of "+k.describe(), "service", k.service, "reason", err)
		}
		backoff.Sleep(ctx, retryDelay(n))
	}
}

func (w *Worker) retryTask(ctx context.Context, k taskKey, step func() error) {
	for n := 1; ctx.Err() == nil; n++ {
		err := step()
		if err == nil || ctx.Err() != nil {
			return
		}
		if n == 1 {
			w.log.Warn("failed to manage "+k.describe()+", retrying", "service", k.service, "reason", w.redactSecrets(k.service, err.Error()))
		}
		backoff.Sleep(ctx, retryDelay(n))
	}
}

func (w *Worker) taskContainers(ctx context.Context, k taskKey) ([]Container, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := w.engine.List(ctx, w.taskLabels(appspec.Spec{Name: k.service}, k.label()))
	w.markLeaseStops(list)
	return list, err
}

// runTask returns true when the command has a result, which it writes to end, and false when the
// command is no longer wanted. Errors come from the engine.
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
			end.Good, end.Reason = found[0].ExitCode == 0, fsm.ShortenReason(w.taskExitReason(ctx, found[0]), 0)
			end.Code = causeOfExit(found[0])
			if err := w.syncTaskVolumes(found[0], sv.TaskRevision().Spec); err != nil && end.Good {
				end.Good, end.Reason = false, fsm.ShortenReason(err.Error(), 0)
				end.Code = fsm.CauseOther
			}
			return true, nil
		case len(found) == 0 && started:
			end.Reason = "its container was removed externally"
			return true, nil
		case len(found) > 0 && found[0].State != stateCreated:
			started = true
		case !started && !w.hasOtherTask(k):
			failure, err := w.startTask(ctx, k, sv.Newest())
			if err != nil || failure != "" {
				end.Reason = fsm.ShortenReason(failure, 0)
				return err == nil, err
			}
			started = true
			continue
		}

		if !backoff.Sleep(ctx, taskInterval) {
			return false, context.Cause(ctx)
		}
	}
}

// hasOtherTask reports whether an earlier run of the same command is still being stopped here. The
// cluster does not know about a command that ran while this node was considered lost.
func (w *Worker) hasOtherTask(k taskKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for other := range w.activeTasks {
		if other != k && other.service == k.service && other.job == k.job {
			return true
		}
	}
	return false
}

// startTask starts a command. It returns failure if the command cannot run, or an error if the
// start should be retried.
func (w *Worker) startTask(ctx context.Context, k taskKey, revision fsm.Revision) (failure string, err error) {
	w.log.Info("starting before command", "service", k.service, "build", k.build, "attempt", k.attempt)
	if len(revision.Spec.Before) == 0 { // below fsm.TaskLevel, removing it does not supersede the task
		return "it was removed from the spec", nil
	}
	return w.startCommand(ctx, k, revision, revision.Spec.Before, func(spec Spec) error { return w.runCommand(ctx, spec) })
}

// startCommand prepares the container of a command and passes its spec to run. Its results are
// those of startTask.
func (w *Worker) startCommand(ctx context.Context, k taskKey, revision fsm.Revision, command []string, run func(Spec) error) (failure string, err error) {
	row := fsm.Container{Service: k.service, Generation: k.build<<16 | uint64(k.attempt), Node: w.cfg.Node,
		Image: revision.Spec.Image, ImageID: revision.ImageID, Build: revision.Build}
	spec, err := w.prepareSpec(ctx, row, revision)
	if err == nil {
		command, err = w.unsealCommand(revision.Spec, command)
	}

	var started func()
	if err == nil {
		started, err = w.admitStart(ctx, spec.Name, revision.Spec, row.Number)
	}
	if err == nil {
		setOneOffCommand(&spec, w.taskLabels(revision.Spec, k.label()), command)
		spec.Labels[labelGrace] = time.Duration(revision.Spec.Grace).String()
		spec.InfoLabels[labelBoot] = disk.BootID("/")
		err = run(spec)
		started()
	}
	if err != nil && !errors.As(err, new(claimError)) {
		if startErr := w.classifyStartError(ctx, row, err); !startErr.retry {
			return startErr.reason, nil
		}
	}

	return "", err
}

func (w *Worker) runCommand(ctx context.Context, spec Spec) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	_, err := w.engine.Run(ctx, spec)
	return err
}

// stopTask sends the stop signal, and kills the command after its grace period. The engine then
// removes the container immediately, so its output is read during the stop.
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
	w.log.Info("stopping "+k.describe()+" that is no longer needed", "service", k.service, "container", c.Name, "grace", grace)
	finish := w.followTaskOutput(ctx, c)
	_, err = w.stop(ctx, c, grace)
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

// stoppingTasks returns the keys of the commands in list that are still running although
// they are no longer wanted.
func (w *Worker) stoppingTasks(list []Container) (keys []taskKey) {
	for _, c := range list {
		if k, isTask := taskKeyOf(c); isTask && isAlive(c) {
			if _, _, wanted := w.taskState(k); !wanted {
				keys = append(keys, k)
			}
		}
	}
	return keys
}

// taskMayWrite reports whether a command that is being stopped may have a volume of sv mounted.
func (s passSnapshot) taskMayWrite(sv fsm.Service) bool {
	return slices.ContainsFunc(s.stopping, func(k taskKey) bool {
		other, known := s.view.Service(k.service)
		return !known || k.service == sv.Name || slices.ContainsFunc(sv.Spec.Volumes, func(v appspec.Volume) bool {
			_, mounts := other.TaskRevision().Spec.Volume(v.Name)
			return mounts
		})
	})
}

// taskLabels returns the labels of a service's container that has no row.
func (w *Worker) taskLabels(s appspec.Spec, id string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, s.Labels)
	maps.Copy(labels, w.nodeLabels())
	labels[LabelService], labels[LabelTask] = s.Name, id
	return labels
}

// setOneOffCommand makes the container run another command, without a published port.
func setOneOffCommand(s *Spec, labels map[string]string, command []string) {
	s.Labels = labels
	s.Entrypoint = command[:1]
	s.Command = command[1:]
	s.Unpublished = true
}

// taskExitReason describes how a command exited, including its last output if it failed.
func (w *Worker) taskExitReason(ctx context.Context, c Container) string {
	reason := fmt.Sprintf("exit code %d", c.ExitCode)
	if c.ExitCode < 0 {
		reason = "exited"
	}

	c.Reason = w.redactSecrets(c.Labels[LabelService], c.Reason)
	if w.views.View().AtLevel() >= fsm.DeploymentLevel { // below it, fsm.ParseCause takes a job's hint as certain
		c = w.witness.withKillHint(c)
	}
	if c.Reason != "" {
		reason += ", " + c.Reason
	}

	var out bytes.Buffer
	if w.engine.Logs(ctx, c.ID, Output{Lines: taskReasonLines}, &out) == nil && c.ExitCode != 0 {
		if output := strings.Join(strings.Fields(w.redactSecrets(c.Labels[LabelService], out.String())), " "); output != "" {
			reason += ": " + output
		}
	}

	return reason
}
