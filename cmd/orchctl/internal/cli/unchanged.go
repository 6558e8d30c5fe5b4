package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"orch/agent/api"
)

// RunChange calls change, and reports whether it was a no-op. The state machine records an event for
// each change and none for a repeated one, so this looks for a new event whose kind starts with kind.
// The subject is its service or node, or "" for the cluster. If a look-up fails, it assumes a change.
func RunChange(ctx context.Context, c *api.Client, kind, subject string, change func() error) (unchanged bool, err error) {
	before, lookupErr := c.Report(ctx)
	if err := change(); err != nil || lookupErr != nil {
		return false, err
	}
	var events bytes.Buffer
	if c.Events(ctx, false, before.AppliedIndex, &events) != nil || ctx.Err() != nil {
		return false, nil
	}
	for line := range bytes.Lines(events.Bytes()) {
		var e api.Event
		if json.Unmarshal(line, &e) != nil || strings.HasPrefix(e.Kind, kind) && (e.Service == subject || e.Node == subject) {
			return false, nil
		}
	}
	after, err := c.Report(ctx) // a node that lags has not applied the command yet
	return err == nil && after.AppliedIndex > before.AppliedIndex, nil
}

// PrintState is PrintResult for a message that describes a state. With unchanged, it adds that the
// command found that state.
func (s *Session) PrintState(unchanged bool, v any, format string, args ...any) error {
	if !unchanged {
		return s.PrintResult(v, format, args...)
	}
	object := map[string]json.RawMessage{"unchanged": json.RawMessage("true")}
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, &object)
	}
	if err != nil {
		return err
	}
	return s.PrintResult(object, "nothing changed: "+format, args...)
}
