package logs

import (
	"cmp"
	"context"
	"io"
	"strings"

	"orch/agent/api"
	"orch/fsm/appspec"
)

// maxRedactedLines limits each container's share of a redacted log, which is held in memory.
const maxRedactedLines = 100

// Redacting adds LogQuery.Redact to a Service.
type Redacting struct {
	*Service
	Unseal func(appspec.Spec) (appspec.Spec, error)
}

// Logs hides the service's secrets if q.Redact is set.
func (r Redacting) Logs(ctx context.Context, q api.LogQuery, w io.Writer) error {
	if !q.Redact {
		return r.Service.Logs(ctx, q, w)
	}
	sv, _ := r.Views.Committed().Service(q.Service)
	q.Redact = false
	q.Follow = false
	q.Tail = min(cmp.Or(q.Tail, maxRedactedLines), maxRedactedLines)
	var text strings.Builder
	err := r.Service.Logs(ctx, q, &text)
	_, writeErr := io.WriteString(w, sv.RedactSecrets(text.String(), r.Unseal))
	return cmp.Or(err, writeErr)
}

// CrashLogs hides the service's secrets if q.Redact is set.
func (r Redacting) CrashLogs(ctx context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	logs, err := r.Service.CrashLogs(ctx, q)
	if q.Redact {
		sv, _ := r.Views.Committed().Service(q.Service)
		for i, l := range logs {
			logs[i].Text = sv.RedactSecrets(l.Text, r.Unseal)
		}
	}
	return logs, err
}
