package worker

import (
	"context"

	"orch/fsm"
)

// setSlot sets WaitForSlot and StartWhenPortFree. It also sets their deprecated copies, because an
// Engine that was written against an earlier release reads those.
func setSlot(s *Spec, wait func() error, whenPortFree bool) {
	s.WaitForSlot, s.StartWhenPortFree = wait, whenPortFree
	s.Room, s.Heir = wait, whenPortFree
}

// Deprecated: Use [Worker.RunOneOff].
func (w *Worker) Errand(ctx context.Context, row fsm.Container, command []string, run func(Spec) (int, error)) (int, error) {
	return w.RunOneOff(ctx, row, command, run)
}

// Deprecated: Use [CrashLog].
type LastWords = CrashLog

// Deprecated: Use [Worker.CrashLogs].
func (w *Worker) LastWords(service string, number int, tail int) ([]CrashLog, error) {
	return w.CrashLogs(service, number, tail)
}
