package agent

import (
	"cmp"
	"context"
	"io"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// maxRedactedLines limits each container's share of a redacted log, which is held in memory.
const maxRedactedLines = 100

// redactingLogs adds LogQuery.Redact to a logService.
type redactingLogs struct {
	*logService
	unseal func(fsm.Spec) (fsm.Spec, error)
}

func (r redactingLogs) Logs(ctx context.Context, q api.LogQuery, w io.Writer) error {
	if !q.Redact {
		return r.logService.Logs(ctx, q, w)
	}
	sv, _ := r.views.Committed().Service(q.Service)
	q.Redact, q.Follow, q.Tail = false, false, min(cmp.Or(q.Tail, maxRedactedLines), maxRedactedLines)
	var text strings.Builder
	err := r.logService.Logs(ctx, q, &text)
	_, writeErr := io.WriteString(w, sv.RedactSecrets(text.String(), r.unseal))
	return cmp.Or(err, writeErr)
}
